package consumertest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// A backlog is claimable if its keys could keep more handlers busy than the group has, however many of them the
// processes have prefetched.
func TestClaimableShowsWhetherHandlersAreMissing(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, f := range []keyedFleet{
		{keys: 2, handlers: 1, processes: 1, partitions: 1},
		{keys: 6, handlers: 5, processes: 1, partitions: 1},
		{keys: 8, handlers: 5, processes: 1, partitions: 1},
		{keys: 8, handlers: 5, processes: 1, partitions: 8},
		{keys: 40, handlers: 10, processes: 1, partitions: 4},
		{keys: 8, handlers: 2, processes: 2, partitions: 1},
		{keys: 20, handlers: 5, processes: 3, partitions: 1},
		{keys: 1, maxPerKey: 8, handlers: 5, processes: 1, partitions: 1},
		{keys: 4, maxPerKey: 2, handlers: 5, processes: 1, partitions: 1},
		{keys: 3, maxPerKey: 5, handlers: 5, processes: 2, partitions: 1},
		// These have enough handlers.
		{keys: 1, handlers: 5, processes: 1, partitions: 1},
		{keys: 3, handlers: 5, processes: 1, partitions: 1},
		{keys: 3, handlers: 5, processes: 2, partitions: 1},
		{keys: 2, maxPerKey: 3, handlers: 10, processes: 1, partitions: 1},
	} {
		for _, handlerTime := range []time.Duration{50 * time.Millisecond, 100 * time.Millisecond, time.Second} {
			t.Run(fmt.Sprintf("%+v/%v", f, handlerTime), func(t *testing.T) {
				t.Parallel()
				if handlerTime < 100*time.Millisecond { // twice as many events as with the next one
					tier.Long(t)
				}
				config := rheo.GroupConfig{MaxPerKey: f.maxPerKey}
				if f.maxPerKey == 0 {
					config.Ordering = rheo.OrderingKey
				}
				withStore(t, likePostgres, f.partitions, config, func(b *testbed) { b.checkClaimable(f, handlerTime) })
			})
		}
	}
}

type keyedFleet struct{ keys, maxPerKey, handlers, processes, partitions int }

func (b *testbed) checkClaimable(f keyedFleet, handlerTime time.Duration) {
	b.t.Helper()
	const readings = 20
	warmUp := max(heartbeat.Interval, 200*handlerTime) // enough to move the backlog into the keys' queues
	usable := f.keys * max(f.maxPerKey, 1)
	handlers := f.processes * f.handlers
	b.appendEach("e", 2*min(usable, handlers)*int(warmUp/handlerTime), withKeys("customer", f.keys))
	var runs []*running
	for range f.processes {
		runs = append(runs, b.startAnother(func(_ context.Context, d *rheo.Delivery) error {
			passTime(handlerTime * time.Duration(90+d.Sequence*7%23) / 100)
			return nil
		}, &rheo.ConsumerOptions{Concurrency: f.handlers}))
	}
	defer stopAll(runs)
	b.pass(warmUp)
	shown := 0
	for range readings {
		b.pass(137 * time.Millisecond)
		info := b.info()
		if info.Claimable > info.Unfinished/2 {
			shown++
		}
	}
	want := 0
	if usable > handlers {
		want = readings
	}
	if shown != want {
		b.t.Errorf("%d of %d readings show the backlog, want %d", shown, readings, want)
	}
}
