package dashboard

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

// The CLI's tests press every button twice on each store. These cover the rarer changes between the count and the click.

const ofBilling = "stream=orders&group=billing"

func TestPositionsSurviveTheForm(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 1))
	for size := range 100 {
		want := make(map[position]bool)
		var positions []position
		for range size {
			at := position{random.IntN(4), random.Int64N(1 << random.IntN(62))}
			want[at] = true
			positions = append(positions, at)
		}
		if got, err := decodePositions(encodePositions(positions)); err != nil || !maps.Equal(got, want) {
			t.Fatalf("got %v and %v, want %v", got, err, want)
		}
	}
}

func (b *testbed) expectReply(w *httptest.ResponseRecorder, status int, text string) {
	b.Helper()
	if w.Code != status || !strings.Contains(w.Body.String(), text) {
		b.Errorf("got status %d, want %d and %q:\n%s", w.Code, status, text, w.Body)
	}
}

func TestMessageIsShownOnce(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fill()
		next := b.press("pause-key?"+ofBilling, "key=ann").Header().Get("Location")
		b.see(next, "You have paused the key.")
		if strings.Contains(b.see(next), "You have paused") {
			t.Error("a reload repeats the message")
		}
	})
}

func TestFormWorksOnceWithoutRecordsInTheStore(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fill()
		b.dashboard.tickets = newTickets(rheo.New(struct{ rheo.Store }{memstore.New(nil)}, nil))
		page := b.ask("replay?key=customer-1&" + ofBilling)
		b.see(b.submit(page, "").Header().Get("Location"), "1 event will be delivered again.")
		b.expectReply(b.submit(page, ""), http.StatusConflict, "already been sent")
	})
}

func TestFormIsRefusedAfterAChange(t *testing.T) {
	t.Parallel()
	recreate := func(b *testbed, g *rheo.Group) error {
		err := g.Delete(b.Context())
		b.consume(must(g.Stream().EnsureGroup(b.Context(), "billing", nil)), rejectAll)
		return err
	}
	for _, c := range []struct {
		action, want string
		change       func(*testbed, *rheo.Group) error
	}{
		{"discard?all=yes", "more than a day old", func(b *testbed, _ *rheo.Group) error { b.pass(25 * time.Hour); return nil }},
		{"discard?all=yes", "has been deleted.", func(b *testbed, g *rheo.Group) error { return g.Delete(b.Context()) }},
		{"discard?all=yes", "deleted and created again", recreate},
		{"resume?", "incident", func(b *testbed, g *rheo.Group) error { return g.Pause(b.Context(), "incident", time.Time{}) }},
		{"pause?", "incident", func(b *testbed, g *rheo.Group) error { return g.Pause(b.Context(), "incident", time.Time{}) }},
		{"pause-key?", "hold", func(b *testbed, g *rheo.Group) error { return g.PauseKey(b.Context(), "a", "hold", time.Time{}) }},
		{"resume-key?key=a", "fraud", func(b *testbed, g *rheo.Group) error { return g.PauseKey(b.Context(), "a", "fraud", time.Time{}) }},
		{"replay?since=1h", "filter or ordering", func(b *testbed, g *rheo.Group) error {
			_, err := g.Stream().EnsureGroup(b.Context(), "billing", &rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"OrderPlaced"}}})
			return err
		}},
	} {
		t.Run(c.action+" "+c.want, func(t *testing.T) {
			withDashboard(t, func(b *testbed) {
				b.fill()
				page := b.ask(c.action + "&" + ofBilling)
				if err := c.change(b, b.client.Stream("orders").Group("billing")); err != nil {
					t.Fatal(err)
				}
				reply := b.submit(page, "key=a").Body.String()
				if !strings.Contains(reply, "<h1>"+nothingChanged) || !strings.Contains(reply, c.want) || b.log.Len() > 0 {
					t.Errorf("the log has %q, and the reply is:\n%s", &b.log, reply)
				}
			})
		})
	}
}

func TestChangedReplayIsCountedAgain(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fill()
		page := b.ask("replay?key=customer-1&" + ofBilling)
		b.see(b.submit(page, "since=1h&key=").Header().Get("Location"), "Nothing was replayed", "Replay 20 events")
		b.see(b.submit(page, "since=&key=customer-1&field=&op=%3D&value=").Header().Get("Location"), "1 event will be delivered again.")
		b.see("replay?event=0-1&"+ofBilling, "Replay 1 event<")
		b.see("replay?before=2100-01-01&"+ofBilling, "--before 2000-01-01T")
	})
}

func TestReplayIncludesEventsFromTheFuture(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		group := b.createBilling(1, nil, "a")
		must(group.Stream().Append(b.Context(), rheo.Event{Timestamp: time.Now().Add(2 * time.Hour)}))
		b.consume(group, rejectAll)
		b.pass(time.Minute)
		b.see("replay?before=2100-01-01&"+ofBilling, "Replay 2 events", "--before 2100-01-01T", "sequence &lt;= 2")
		page := b.see("replay?since=2000-01-01T01:00:00Z&"+ofBilling, "Replay 1 event<", "sequence &lt;= 2")
		b.see(b.submit(page, "").Header().Get("Location"), "1 event will be delivered again.")
	})
}

func TestReplayAdvisesAnEarlierEndOnlyIfThatHelps(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		const noCommand, advice = "No command selects", "set an earlier end"
		group := b.createBilling(2, nil, "a")
		must(group.Stream().Append(b.Context(), rheo.Event{Timestamp: time.Now().Add(2 * time.Hour)}))
		b.consume(group, rejectAll)
		b.pass(time.Minute)

		b.see("replay?since=1h&"+ofBilling, noCommand, advice)
		b.see("replay?since=1h&before=1s&"+ofBilling, "rheo replay")
		if strings.Contains(b.see("replay?since=2000-01-01T01:00:00Z&"+ofBilling, noCommand), advice) {
			t.Error("the page advises an earlier end, although the start is in the future")
		}
	})
}

func TestTypedKeyLeadsToItsCurrentPause(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		group := b.createBilling(1, nil, "a")
		if err := group.PauseKey(b.Context(), "a", "audit", time.Now().Add(time.Hour)); err != nil {
			b.Fatal(err)
		}
		refusal := b.press("pause-key?"+ofBilling, "key=a").Body.String()
		links := findAll(`href="(confirm[^"]*)"`, refusal)
		if len(links) != 1 {
			b.Fatal(refusal)
		}
		page := b.see(links[0], "The current pause", "audit")
		b.see(b.submit(page, "for=2h").Header().Get("Location"), "You have paused the key.")
	})
}

func TestOrderedReplaySaysWhatFollows(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		group := b.createBilling(1, &rheo.GroupConfig{Ordering: rheo.OrderingKey}, "a", "a")
		succeed := func(context.Context, *rheo.Delivery) error { return nil }
		b.consume(group, succeed)
		b.see("replay?event=0-1&"+ofBilling, "can overwrite newer data")
		page := b.see("replay?"+ofBilling, "Replay 2 events", "also includes any later matches")
		must(group.Stream().Append(b.Context(), rheo.Event{Key: "a"}))
		b.consume(group, succeed)
		b.see(b.submit(page, "").Header().Get("Location"), "3 events will be delivered again.")
	})
}

func TestRetryLeavesOutPausedKeys(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		group := b.createBilling(1, &rheo.GroupConfig{Ordering: rheo.OrderingNone, MinRetryDelay: time.Hour}, "ann", "ann", "bob")
		b.consume(group, func(context.Context, *rheo.Delivery) error { return errors.New("down") })
		b.expectReply(b.press("pause-key?"+ofBilling, "key=ann+"), http.StatusBadRequest, "began or ended with a space")
		b.see(billingPage, "Retry 3 now…")
		b.see(b.press("pause-key?"+ofBilling, "key=ann").Header().Get("Location"), "Retry 1 now…")
		b.see("confirm?action=retry-key&key=ann&"+ofBilling, "The key &#34;ann&#34; is paused")
		b.press("pause?"+ofBilling, "")
		b.see(b.press("retry-now?"+ofBilling, "").Header().Get("Location"), "The backoff of 1 event was skipped. The group is paused")
	})
}

func TestTrialKnowsAPauseAndAnEarlierDiscard(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		group := b.createBilling(1, &rheo.GroupConfig{Ordering: rheo.OrderingNone}, "a", "b", "c")
		b.consume(group, rejectAll)
		b.press("discard?event=0-1&event=0-3&"+ofBilling, "")
		b.press("pause?"+ofBilling, "")
		b.pass(time.Minute)
		next := b.press("redrive?event=0-2&"+ofBilling, "").Header().Get("Location")
		b.see(next, "<h1>The group is paused")
		b.press("resume?"+ofBilling, "")
		b.consume(group, func(context.Context, *rheo.Delivery) error { return nil })
		b.see(next, "It worked")
	})
}

func TestRetrySaysThatTheGroupIsThrottled(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.fill()
		must(b.client.Stream("orders").Append(b.Context(), rheo.Event{}))
		b.consume(b.client.Stream("orders").Group("billing"), func(context.Context, *rheo.Delivery) error { return rheo.ThrottleGroup(time.Hour) })
		b.see(b.press("retry-now?"+ofBilling, "").Header().Get("Location"), "gets nothing until the throttle ends")
	})
}

func TestReplayEndsWhereEachPartitionWasCounted(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		keys := []string{"a", "b", "c", "d", "e", "f"}
		group := b.createBilling(3, nil, keys...)
		b.consume(group, rejectAll)
		b.pass(time.Minute)
		page := b.see("replay?since=1h&"+ofBilling, "Replay 6 events")
		for _, key := range keys {
			must(group.Stream().Append(b.Context(), rheo.Event{Key: key}))
		}
		b.consume(group, rejectAll)
		b.see(b.submit(page, "").Header().Get("Location"), "6 events will be delivered again.")
	})
}
