package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

func TestPagesOfEmptyStore(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.see("", "No streams yet", "rheo stream create orders")
		b.see("dead-letters", "No dead letters")
		b.see("find", "Enter part of a stream")
		b.see("find?q=x", "No stream, group or event")
		for _, path := range []string{
			"stream?stream=orders", "group?stream=orders&group=billing", "replay?stream=orders&group=billing", "nothing",
			"payload?stream=orders&event=0-1", "confirm?action=redrive&stream=orders&group=billing&event=0-1",
		} {
			if got := b.send(http.MethodGet, path).Code; got != http.StatusNotFound {
				t.Errorf("%s: status %d", path, got)
			}
		}
	})
}

func TestPages(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fill()
		b.pass(8 * time.Minute)
		b.see("", "2 groups need attention", "keeps failing on 1 event", "card service is down",
			"has 5 dead letters from the last 24 hours", "no address for …", "has no consumer", `<span class="n">5</span>`)
		b.see("stream?stream=orders", "OrderPlaced", "customer-19", "rheo query orders", "<dd>20</dd>")
		b.see("stream?stream=orders&type=Other", "No event matches")
		b.see("stream?stream=orders&field=payload.total&op=%3E%3D&value=19", "customer-19",
			"rheo query orders --where &#39;payload.total &gt;= 19&#39;")
		b.see("group?stream=orders&group=billing", "card service is down", "Retry 1 now…", "Give up on 1…", "done up to event")
		b.see("group?stream=orders&group=reports", "20</b> not reached")
		b.see("dead-letters", "5 dead letters, 1 reason", "Try one first", "Redrive 5…", "Discard 5…")
		b.see("dead-letters?stream=orders&group=reports", "No dead letters in reports")
		b.see("replay?stream=orders&group=billing", "Replay 20 events", "rheo replay orders billing --since 1999-12-31T23:")
		b.see("find?q=bill", "billing")
		b.see("find?q=o-3", "OrderPlaced")
		b.see("confirm?action=retry-now&stream=orders&group=billing", "Retry 1 event now?", "rheo retry-now orders billing --id o-8 --sequence ")
	})
}

// TestEvent looks at an event that was caused by another one, and has caused a third.
func TestEvent(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fill()
		ctx := b.Context()
		orders := b.client.Stream("orders")
		placed := must(rheo.Collect(orders.Query(ctx, rheo.Filter{IDs: []string{"o-4"}}, nil)))[0]
		must(b.client.EnsureStream(ctx, "payments", nil))
		paid := must(b.client.Stream("payments").Append(ctx, rheo.Event{Type: "PaymentReceived"}.CausedBy(placed)))[0]
		must(orders.Append(ctx, rheo.Event{Type: "OrderShipped"}.CausedBy(paid)))
		b.pass(time.Minute)
		b.see("stream?stream=payments&event=0-1", "OrderPlaced</a>", "OrderShipped</a>")
		at := url.QueryEscape(positionOf(&placed).String())
		b.see("stream?stream=orders&event="+at, "PaymentReceived</a>", "dead letter", "not reached")
		if got := b.see("payload?stream=orders&event=" + at); got != `{"total":4}` {
			t.Errorf("payload %s", got)
		}
	})
}

// TestOlderEvents follows the links to older events, and expects to see each event once.
func TestOlderEvents(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		const events = 2*maxRows + 7
		orders := must(b.client.EnsureStream(b.Context(), "orders", &rheo.StreamConfig{Partitions: 3}))
		for range events {
			must(orders.Append(b.Context(), rheo.Event{}))
		}
		seen := make(map[string]bool)
		pages := 0
		for next := "stream?stream=orders"; next != ""; pages++ {
			html := b.see(next)
			for _, row := range strings.Split(html, `<tr id="`)[1:] {
				id, _, _ := strings.Cut(row, `"`)
				if seen[id] {
					t.Errorf("event %s is on two pages", id)
				}
				seen[id] = true
			}
			before, _, found := strings.Cut(html, `">Older events</a>`)
			if next = ""; found {
				next = strings.ReplaceAll(before[strings.LastIndex(before, `"`)+1:], "&amp;", "&")
			}
		}
		if len(seen) != events || pages != 3 {
			t.Errorf("%d events on %d pages", len(seen), pages)
		}
	})
}

func TestRemovedEvents(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fill()
		orders := b.client.Stream("orders")
		must(b.client.EnsureStream(b.Context(), "orders", &rheo.StreamConfig{MaxEvents: 1}))
		b.pass(time.Minute)
		b.see("stream?stream=orders", "It removes events that come before the last 1", "reports</a> is preventing old events from being removed")
		if err := orders.Group("reports").Delete(b.Context()); err != nil {
			t.Fatal(err)
		}
		must(orders.Group("billing").RetryNow(b.Context()))
		b.consume(orders.Group("billing"), func(context.Context, *rheo.Delivery) error { return nil })
		must(orders.Trim(b.Context()))
		b.see("dead-letters", "no address for o-3", "&#34;total&#34;: 3")
		kept := must(rheo.Collect(orders.KeptEvents(b.Context(), rheo.Filter{})))[0]
		b.pass(time.Minute)
		b.see("stream?stream=orders&key="+kept.Key, "Not searched: ", "rheo query orders --key "+kept.Key+" --kept")
		b.see(fmt.Sprintf("payload?stream=orders&event=%d-%d", kept.Partition, kept.Sequence), "total")
		b.see("replay?stream=orders&group=billing&key="+kept.Key, "Replay 1 event")
	})
}

func TestStoreIsDown(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.store.isDown.Store(true)
		b.pass(time.Hour)
		b.store.isDown.Store(false)
		b.fill()
		b.see("", "billing")
		b.store.isDown.Store(true)
		b.pass(time.Minute)
		b.see("", "The store is not responding", "connection refused", "billing")
		if w := b.send(http.MethodGet, "dead-letters"); w.Code != http.StatusServiceUnavailable {
			t.Errorf("status %d", w.Code)
		}
		b.store.isDown.Store(false)
		b.pass(2 * time.Second)
		b.see("", "need attention")
	})
}

func TestStaticFiles(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		html := b.see("")
		for name := range fileVersions() {
			_, after, found := strings.Cut(html, `"`+name+"?")
			version, _, _ := strings.Cut(after, `"`)
			if w := b.send(http.MethodGet, name+"?"+version); !found || w.Code != http.StatusOK || w.Body.Len() == 0 {
				t.Errorf("%s: link %t, status %d", name, found, w.Code)
			}
		}
	})
}
