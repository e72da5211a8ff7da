package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
)

const billingPage = "group?stream=orders&group=billing"

// createBilling creates the group billing, and an event for each of the keys.
func (b *testbed) createBilling(partitions int, config *rheo.GroupConfig, keys ...string) *rheo.Group {
	orders := must(b.client.EnsureStream(b.Context(), "orders", &rheo.StreamConfig{Partitions: partitions}))
	for _, key := range keys {
		must(orders.Append(b.Context(), rheo.Event{Key: key}))
	}
	config = cmp.Or(config, new(rheo.GroupConfig))
	config.Ordering = cmp.Or(config.Ordering, rheo.OrderingNone)
	return must(orders.EnsureGroup(b.Context(), "billing", config))
}

// startSlowConsumer runs a consumer whose handler takes some time, until the test ends.
func (b *testbed) startSlowConsumer(group *rheo.Group, takes time.Duration) {
	done := make(chan error)
	go func() {
		done <- rheo.NewConsumer(group, func(ctx context.Context, _ *rheo.Delivery) error {
			select {
			case <-time.After(takes):
			case <-ctx.Done():
			}
			return ctx.Err()
		}, nil).Run(b.Context())
	}()
	b.Cleanup(func() {
		if err := <-done; err != nil {
			b.Error(err)
		}
	})
	synctest.Wait()
}

func TestPause(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.createBilling(1, nil, "a", "b")
		post := func(action, form string, want int) {
			w := b.press(action+"?stream=orders&group=billing", form)
			if w.Code != want {
				b.Fatalf("%s %s: status %d: %s", action, form, w.Code, w.Body)
			}
		}
		b.see("confirm?action=pause&stream=orders&group=billing", "2 events are unfinished", "rheo group pause orders billing<")
		post("pause", "for=soon", http.StatusBadRequest)
		post("pause", "why=the+bank+is+down&for=1h", http.StatusSeeOther)
		b.pass(30 * time.Minute)
		if page := b.see("", "is paused until", "the bank is down (nadia)", "2 events are waiting", "Resume…"); strings.Contains(page, "no consumer") {
			b.Error("the overview blames the consumers of a paused group")
		}
		if page := b.send(http.MethodGet, billingPage).Body.String(); !strings.Contains(page, "rheo group resume orders billing<") {
			b.Error("people who can only look do not get the command")
		}
		post("resume", "", http.StatusSeeOther)
		b.see(billingPage, "Pause…")
		if !strings.Contains(b.log.String(), "user=nadia action=pause stream=orders group=billing events=2") {
			b.Errorf("logged %s", &b.log)
		}
	})
}

func TestKeyBehindRetry(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		config := &rheo.GroupConfig{Ordering: rheo.OrderingKey, MinRetryDelay: time.Hour}
		b.consume(b.createBilling(1, config, "alice", "bob", "alice", "bob", "alice", "alice"), func(_ context.Context, d *rheo.Delivery) error {
			if d.Key == "alice" {
				return errors.New("card expired")
			}
			return nil
		})
		b.pass(time.Minute)
		b.see("", "is stuck behind 1 event", "3 later events are waiting for their key")
		b.see(billingPage, "1</b> waiting for a retry", "3</b> waiting for their key", "0</b> not reached",
			"2 done, 3 events are waiting for an earlier one", "alice</a></td>", "; 3 behind it", "<code>card expired</code>")
	})
}

func TestHeldKey(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		keys := slices.Concat(slices.Repeat([]string{"down"}, 100), []string{"up"})
		group := b.createBilling(1, &rheo.GroupConfig{MinRetryDelay: time.Hour}, keys...)
		ctx, stop := context.WithCancel(b.Context())
		defer stop()
		done := make(chan error)
		go func() {
			done <- rheo.NewConsumer(group, func(_ context.Context, d *rheo.Delivery) error {
				time.Sleep(200 * time.Millisecond)
				return map[string]error{"down": errors.New("no route")}[d.Key]
			}, &rheo.ConsumerOptions{Concurrency: 1}).Run(ctx)
		}()
		b.pass(10 * time.Second)
		b.see(billingPage, `key=down">down</a></td><td class="soft">Circuit breaker open since`, "<code>no route</code>")
		stop()
		if err := <-done; err != nil {
			b.Error(err)
		}
		b.pass(5 * time.Second)
		b.see(billingPage, `key=down">down</a></td><td class="soft"><code>no route</code>`) // as another process sees it
	})
}

func TestKeyBehindPutOff(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		group := b.createBilling(1, &rheo.GroupConfig{Ordering: rheo.OrderingKey}, "alice", "alice", "alice")
		b.consume(group, func(context.Context, *rheo.Delivery) error { return rheo.Release(time.Hour) })
		b.pass(time.Minute)
		b.see(billingPage, "1</b> waiting for a retry or a delay", "2</b> waiting for their key", "0</b> not reached",
			"Event 1</a> is deferred and due again in")
	})
}

func TestInFlight(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.startSlowConsumer(b.createBilling(1, &rheo.GroupConfig{MaxPerKey: 2}, "alice", "alice", "alice", "bob"), 10*time.Minute)
		b.see(billingPage, "just seen", "1</b> waiting for their key", "Event 1</a> is in flight at worker-1")
		b.pass(40 * time.Second)
		b.see(billingPage, "in flight at worker-1 (A), attempt 1, at least 40 s; the lease ends in")
	})
}

func TestHandlerTime(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		group := b.createBilling(1, nil, "a", "b", "c")
		b.pass(5 * time.Minute)
		if strings.Contains(b.see(billingPage, "Events per second"), "Handler time") {
			b.Error("there is a handler time without a handler")
		}
		b.startSlowConsumer(group, 42*time.Millisecond)
		b.pass(5 * time.Minute)
		b.see(billingPage, "the handler takes 42 ms", "Handler time: average 42 ms")
	})
}

// TestReplayCount checks that the question before a replay has the number that the replay then reports.
func TestReplayCount(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		group := b.createBilling(1, &rheo.GroupConfig{Filter: rheo.Filter{Keys: []string{"alice"}}}, "alice", "bob", "alice")
		b.consume(group, rejectAll)
		must(group.Stream().Append(b.Context(), rheo.Event{Key: "alice"}))
		b.pass(time.Minute)
		b.see("replay?stream=orders&group=billing", "Replay 2 events")
		b.see("replay?stream=orders&group=billing&since=7d", "Replay 2 events", "--since 1999-12-25T00:02:00Z")
		next := b.press("replay?stream=orders&group=billing&since=1h", "").Header().Get("Location")
		b.see(next, "2 events will be delivered again")
	})
}

// TestLargePages has 80 groups without a consumer, and one that fails in 128 partitions for as many reasons.
func TestLargePages(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		group := b.createBilling(128, &rheo.GroupConfig{MinRetryDelay: time.Hour}, make([]string, 3600)...) // too few dead letters for a sample
		b.consume(group, func(_ context.Context, d *rheo.Delivery) error {
			err := errors.New("unknown product " + letter(d.Partition))
			return []error{nil, err, nil, rheo.Reject(err)}[(d.Sequence+int64(d.Partition))%4]
		})
		mails := must(b.client.EnsureStream(b.Context(), "mails", nil))
		must(mails.Append(b.Context(), rheo.Event{}))
		for i := range 80 {
			must(mails.EnsureGroup(b.Context(), fmt.Sprint("campaign-", i), nil))
		}
		b.pass(time.Hour)
		files := len(b.see("style.css")) + len(b.see("script.js")) + len(b.see("icon.svg"))
		for path, want := range map[string]string{
			"": "70 less urgent problems", billingPage: "116 less common reasons", "dead-letters": "116 less common reasons", "stream?stream=mails": "campaign-79",
		} {
			if size := files + len(b.see(path, want)); size > 200_000 {
				b.Errorf("%q has %d bytes", path, size)
			}
		}
	})
}

func TestChartsOutlastADeploy(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		b.dashboard.Close()
		b.createBilling(1, nil, make([]string, 1000)...)
		b.startSlowConsumer(rheo.New(b.store.Store, nil).Stream("orders").Group("billing"), 20*time.Second)
		b.pass(10 * time.Minute)
		b.dashboard = New(rheo.New(b.store.Store, nil), nil)
		defer b.dashboard.Close()
		page := b.see(billingPage, "Events per second: handled", "Handler time: average 20")
		if strings.Index(page, `id="charts"`) > strings.Index(page, `id="ledger"`) {
			b.Error("the charts come after the details")
		}
	})
}
