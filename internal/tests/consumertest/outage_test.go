package consumertest

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// Whatever happens to the connection for 12 seconds, each event is handled once, and its result is stored.
func TestHandledOnceDespiteOutage(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	results := []faultstore.Op{faultstore.Settle, faultstore.Renew} // if the reply to a fetch is lost, its events come later, but once
	for name, test := range map[string]struct {
		fault faultstore.Fault
		ops   []faultstore.Op
	}{
		"unreachable":    {faultstore.Fail(rheo.ErrUnavailable), nil},
		"silent":         {faultstore.Hold(nil), nil},
		"lost replies":   {faultstore.LoseReply(rheo.ErrAmbiguous), results},
		"silent replies": {faultstore.HoldReply(nil), results},
		"half of the replies": {faultstore.When(func(*faultstore.Call) bool { return rand.IntN(2) == 0 },
			faultstore.LoseReply(rheo.ErrAmbiguous)), results},
		"half of the requests": {faultstore.When(func(*faultstore.Call) bool { return rand.IntN(2) == 0 },
			faultstore.Fail(rheo.ErrUnavailable)), nil},
	} {
		for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingPartition} {
			t.Run(fmt.Sprintf("%s/%s", name, ordering), func(t *testing.T) {
				t.Parallel()
				withConfig(t, 4, rheo.GroupConfig{Ordering: ordering}, func(b *testbed) {
					for p := range 4 {
						b.appendTo(p, numbered(fmt.Sprint("p", p, "-"), 100)...)
					}
					seen := newCalls()
					run := b.start(seen.of(func(context.Context, *rheo.Delivery) error {
						time.Sleep(200 * time.Millisecond)
						return nil
					}), nil)
					time.Sleep(time.Second)
					endOutage := b.store.Inject(test.fault, test.ops...)
					time.Sleep(12 * time.Second)
					endOutage()
					time.Sleep(2 * time.Minute)
					b.expectLag(0)
					if n := len(seen.list()); n != 400 {
						b.t.Errorf("handled %d times, want once for each of 400 events", n)
					}
					if warnings := b.logs.at(slog.LevelWarn, ""); len(warnings) != 1 {
						b.t.Errorf("one outage, but warnings: %v", warnings)
					}
					run.stop()
				})
			})
		}
	}
}

// After an outage of 3 seconds, as in a failover, a consumer goes on within 3 seconds.
func TestGoesOnSoonAfterFailover(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]faultstore.Fault{
		"unreachable": faultstore.Fail(rheo.ErrUnavailable), "silent": faultstore.Hold(nil),
	} {
		for range 20 {
			withGroup(t, func(b *testbed) {
				seen := newCalls()
				run := b.start(seen.of(nil), nil)
				time.Sleep(time.Duration(rand.Int64N(int64(20 * time.Second))))
				b.append("before")
				endOutage := b.store.Inject(fault)
				time.Sleep(3 * time.Second)
				endOutage()
				b.append("after")
				start := time.Now()
				for b.lag() > 0 {
					time.Sleep(10 * time.Millisecond)
				}
				if took := time.Since(start); took > 3*time.Second {
					b.t.Errorf("%s: finished after %v", name, took)
				}
				run.stop()
			})
		}
	}
}

// A store that needs 5 seconds for each call still works.
func TestSlowStore(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.store.Inject(faultstore.Delay(5 * time.Second))
		b.append(numbered("e", 20)...)
		seen := newCalls()
		run := b.start(seen.of(nil), nil)
		time.Sleep(2 * time.Minute)
		b.expectLag(0)
		if n := len(seen.list()); n != 20 {
			b.t.Errorf("%d calls of the handler for 20 events", n)
		}
		run.stop()
	})
}

// If only one partition cannot be settled, the others go on, and the leases of the first are renewed until it works again.
func TestLockedPartition(t *testing.T) {
	t.Parallel()
	for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingPartition} {
		withConfig(t, 2, rheo.GroupConfig{Ordering: ordering}, func(b *testbed) {
			locked := func(c *faultstore.Call) bool {
				for _, s := range c.Settlements {
					if s.Lease.Partition == 0 {
						return true
					}
				}
				return false
			}
			unlock := b.store.Inject(faultstore.When(locked, faultstore.Hold(nil)), faultstore.Settle)
			seen := newCalls()
			run := b.start(seen.of(nil), nil)
			for i := range 10 {
				b.appendTo(0, fmt.Sprint("locked", i))
				b.appendTo(1, fmt.Sprint("free", i))
				time.Sleep(10 * time.Second)
				if p := b.info().Partitions[1]; p.Lag > 0 {
					b.t.Errorf("%s: %d events of the free partition are unfinished after %d rounds", ordering, p.Lag, i+1)
				}
			}
			unlock()
			time.Sleep(time.Minute)
			b.expectLag(0)
			if n := len(seen.list()); n != 20 {
				b.t.Errorf("%s: %d calls of the handler for 20 events", ordering, n)
			}
			b.expectFinishedInOrder(string(ordering))
			run.stop()
		})
	}
}

// An outage is one line in the log when it begins, and one when it ends, however many consumers and operations it concerns.
func TestOutageIsLoggedOnce(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		o := b.observe()
		_, err := b.direct.Stream().EnsureGroup(b.t.Context(), "another", nil)
		b.must(err)
		b.append(numbered("e", 10)...)
		work := newBlocked(20 * time.Second)
		runs := []*running{
			b.start(work.handle, nil), b.run(rheo.NewConsumer(b.group.Stream().Group("another"), work.handle, &rheo.ConsumerOptions{Concurrency: 2})),
		}
		synctest.Wait()
		endOutage := b.store.Inject(faultstore.Fail(rheo.ErrUnavailable))
		time.Sleep(time.Minute)
		if warnings := b.logs.at(slog.LevelWarn, ""); len(warnings) != 1 {
			b.t.Errorf("during the outage: %v", warnings)
		}
		endOutage()
		time.Sleep(time.Minute)
		if lines := b.outages(); len(lines) != 2 || lines[1] != outageEnded {
			b.t.Errorf("after the outage: %v", lines)
		}
		expectEqual(b.t, "notices", sorted(o.noticesOf("store_unavailable", "store_available")),
			[]string{"store_available", "store_available", "store_unavailable", "store_unavailable"})
		for _, run := range runs {
			run.stop()
		}
		b.expectLag(0)
	})
}
