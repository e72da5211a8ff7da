package consumertest

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// When nothing is wrong, a group is a plain worker pool. Package simulation tests that with generated workloads, and
// these tests show the cases in which a long job could be mistaken for trouble.

func TestBacklogOfLongJobsStaysInOrder(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		quickJobs, handlers int
		quickType           string
		keys                int
		// If keys that were quick turn slow one after another, the first ones are rightly slower than the others for a
		// moment. The backlog may then lose its order, but must finish as soon, with at most three leases per job.
		keysTurnSlow bool
	}{
		"after mails":                          {quickJobs: 50, quickType: "mail", handlers: 10},
		"after the same customers' mails":      {quickJobs: 50, quickType: "mail", handlers: 10, keys: 3},
		"after an empty export":                {quickJobs: 1, quickType: "export", handlers: 10},
		"after an empty export, with keys":     {quickJobs: 1, quickType: "export", handlers: 2, keys: 100},
		"after many small exports":             {quickJobs: 50, quickType: "export", handlers: 10},
		"after every customer's small exports": {quickJobs: 50, quickType: "export", handlers: 10, keys: 5, keysTurnSlow: true},
	} {
		withGroup(t, func(b *testbed) {
			const takes, rounds = 2 * time.Second, 12
			ofType := func(eventType string) func(int) rheo.Event {
				return func(i int) rheo.Event {
					if test.keys == 0 {
						return rheo.Event{Type: eventType}
					}
					return rheo.Event{Type: eventType, Key: fmt.Sprint(i % test.keys)}
				}
			}
			var mu sync.Mutex
			var latest time.Duration // how much later a job has started than in a plain pool
			run := b.start(func(_ context.Context, d *rheo.Delivery) error {
				position := int(d.Sequence) - 1 - test.quickJobs
				if position < 0 {
					return nil
				}
				mu.Lock()
				latest = max(latest, time.Since(d.Timestamp)-time.Duration(position/test.handlers)*takes)
				mu.Unlock()
				passTime(takes)
				return nil
			}, &rheo.ConsumerOptions{Concurrency: test.handlers})
			b.appendEach("quick", test.quickJobs, ofType(test.quickType))
			b.pass(time.Second)
			b.appendEach("long", rounds*test.handlers, ofType("export"))
			b.pass((rounds + 2) * takes)
			run.stop()
			b.expectLag(0)
			deferrals := b.countDeferrals()
			isInOrder := deferrals == 0 && latest <= takes+time.Second
			isExcused := test.keysTurnSlow && deferrals <= 2*rounds*test.handlers
			if !isInOrder && !isExcused {
				t.Errorf("%s: %d jobs were deferred, and one has started %v late", name, deferrals, latest)
			}
		})
	}
}

func TestBusyBatchConsumerLeavesEventsToOthers(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		seen := newBatchCalls()
		handler := seen.of(func(context.Context, []*rheo.Delivery) error {
			passTime(10 * time.Second)
			return nil
		})
		options := &rheo.ConsumerOptions{Concurrency: 1}
		busy := b.startBatches(handler, options)
		b.append("e1")
		b.pass(2 * time.Second)
		b.append("e2")
		b.pass(time.Second)
		b.group = groupOf(b.newClient(nil))
		idle := b.startBatches(handler, options)
		b.pass(time.Minute)
		stopAll([]*running{busy, idle})
		expectEqual(b.t, "batches", seen.list(), []string{"e1 after 1s", "e2 after 4s"})
	})
}

// A small batch counts as a full one, but must not use up a MaxInFlight that has no room for full batches anyway.
func TestSmallBatchesUseAllHandlers(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		seen := newBatchCalls()
		run := b.startBatches(seen.of(func(context.Context, []*rheo.Delivery) error {
			passTime(10 * time.Second)
			return nil
		}), &rheo.ConsumerOptions{Concurrency: 3, BatchSize: 10, MaxInFlight: 10})
		for _, id := range numbered("e", 3) {
			b.append(id)
			b.pass(2 * time.Second)
		}
		b.pass(time.Minute)
		run.stop()
		expectEqual(b.t, "batches", seen.list(), []string{"e1 after 1s", "e2 after 3s", "e3 after 5s"})
	})
}
