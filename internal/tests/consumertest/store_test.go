package consumertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

const (
	outageBegan = "the store fails; consumers try again until it works: "
	outageEnded = "the store works again"
)

// outages returns what the log says about the store.
func (b *testbed) outages() []string {
	return append(b.logs.at(slog.LevelWarn, "operation"), b.logs.at(slog.LevelInfo, "operation")...)
}

// If the store is unreachable, a consumer asks less and less often, logs that once, and goes on when the store is back.
func TestOutage(t *testing.T) {
	t.Parallel()
	for _, op := range []faultstore.Op{faultstore.Groups, faultstore.Fetch} {
		withEachStore(t, func(b *testbed) {
			operation := string(op)
			unavailable := fmt.Errorf("%w: %w", rheo.ErrUnavailable, errors.New("no route"))
			endOutage := b.store.Inject(faultstore.Fail(unavailable), op)
			seen := newCalls()
			run := b.start(seen.of(nil), nil)
			time.Sleep(10 * time.Minute)
			calls := b.store.Calls(op)
			for i, ms := range []int{100, 200, 400, 800, 1600, 2000, 2000, 2000} {
				want := time.Duration(ms) * time.Millisecond
				if wait := calls[i+1].At.Sub(calls[i].At); !isWithin(wait, want*3/4, want) {
					b.t.Errorf("%s: waited %v after failure %d, want up to a quarter less than %v", op, wait, i+1, want)
				}
			}
			if err := run.Health().Err; !errors.Is(err, rheo.ErrUnavailable) {
				b.t.Errorf("%s: health %v", op, err)
			}
			expectEqual(b.t, "logged", b.outages(), []string{outageBegan + operation})
			b.append("e") // the hint does not shorten the wait, because the store is unreachable
			synctest.Wait()
			endOutage()
			time.Sleep(2 * time.Second)
			expectEqual(b.t, "handled", seen.events(), []string{"e/1"})
			time.Sleep(10 * time.Second)
			expectEqual(b.t, "logged", b.outages(), []string{outageBegan + operation, outageEnded})
			if err := run.Health().Err; err != nil {
				b.t.Errorf("%s: health %v", op, err)
			}
			// The second outage begins with short waits and a log entry, too.
			b.store.Forget()
			b.store.Inject(faultstore.Fail(rheo.ErrUnavailable), faultstore.Fetch, b.pollOperation())
			time.Sleep(time.Minute)
			calls = b.store.Calls(faultstore.Fetch)
			for calls[0].Err == nil {
				calls = calls[1:]
			}
			if wait := calls[1].At.Sub(calls[0].At); !isWithin(wait, 75*time.Millisecond, 100*time.Millisecond) {
				b.t.Errorf("%s: the second outage began with %v", op, wait)
			}
			if warnings := b.logs.at(slog.LevelWarn, ""); len(warnings) != 2 {
				b.t.Errorf("%s: two outages, warnings %v", op, warnings)
			}
			run.stop()
		})
	}
}

// The waits vary, so that consumers that failed together do not come back together.
func TestStoreBackoffVaries(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.store.Inject(faultstore.Fail(rheo.ErrUnavailable), faultstore.Fetch)
		run := b.start(newCalls().of(nil), nil)
		time.Sleep(time.Hour)
		run.stop()
		waits := make(map[time.Duration]bool)
		calls := b.store.Calls(faultstore.Fetch)
		for i := range calls[1:] {
			waits[calls[i+1].At.Sub(calls[i].At)] = true
		}
		if len(waits) < 50 {
			b.t.Errorf("%d different waits of %d", len(waits), len(calls)-1)
		}
	})
}

// A store that refuses each acknowledgement is logged once, although it accepts the release that follows each.
func TestRefusalsAreLoggedOnce(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 100}, func(b *testbed) {
		b.append("e")
		full := fmt.Errorf("%w: disk full", rheo.ErrRefused)
		acknowledges := func(c *faultstore.Call) bool { return c.Settlements[0].Outcome == store.Acknowledge }
		endRefusals := b.store.Inject(faultstore.When(acknowledges, faultstore.Fail(full)), faultstore.Settle)
		run := b.start(func(context.Context, *rheo.Delivery) error {
			time.Sleep(time.Second)
			return nil
		}, nil)
		time.Sleep(20500 * time.Millisecond)
		expectEqual(b.t, "logged", b.outages(), []string{outageBegan + "store.settle"})
		endRefusals()
		time.Sleep(10 * time.Second)
		run.stop()
		expectEqual(b.t, "logged", b.outages(), []string{outageBegan + "store.settle", outageEnded})
	})
}

// With hints, new events are handled at once.
func TestHints(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.timing.PollInterval = time.Minute
		seen := newCalls()
		run := b.start(seen.of(nil), nil)
		time.Sleep(90 * time.Second)
		b.append("e")
		time.Sleep(time.Second)
		run.stop()
		if all := seen.list(); len(all) != 1 || all[0].at != 90*time.Second {
			b.t.Errorf("handled %v", all)
		}
		if n := b.store.Count(faultstore.Fetch); n > 4 { // at the start, after 60 s, for e, and to see that there is no more
			b.t.Errorf("%d fetches", n)
		}
	})
}

// Without hints, new events are handled at the next poll, and retries when they are due.
func TestWithoutHints(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.timing.PollInterval = 10 * time.Second
		seen := newCalls()
		run := b.run(rheo.NewConsumer(b.withoutHints(), seen.of(func(_ context.Context, d *rheo.Delivery) error {
			switch {
			case d.ID == "retry" && d.Attempt == 1:
				return rheo.RetryAfter(1500*time.Millisecond, errHandler)
			case d.ID == "release" && len(seen.list()) == 4:
				return rheo.Release(0)
			}
			return nil
		}), &rheo.ConsumerOptions{Concurrency: 1}))
		time.Sleep(5 * time.Second)
		b.append("plain", "retry")
		time.Sleep(9 * time.Second)
		b.append("release")
		time.Sleep(26 * time.Second)
		b.append("late")
		time.Sleep(9 * time.Second)
		run.stop()
		all := seen.list()
		expectEqual(b.t, "handled", seen.events(), []string{"plain/1", "retry/1", "retry/2", "release/1", "release/1", "late/1"})
		for i, ms := range []int{10000, 10000, 11501, 21501, 21501, 41501} {
			want := time.Duration(ms) * time.Millisecond
			if len(all) == 6 && !isWithin(all[i].at, want-2*time.Millisecond, want+2*time.Millisecond) {
				b.t.Errorf("%s was handled after %v, want %v", all[i].id, all[i].at, want)
			}
		}
	})
}

// A hint that comes during a fetch is not lost.
func TestHintDuringFetch(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.timing.PollInterval = time.Hour
		b.slowFetch(time.Second)
		seen := newCalls()
		run := b.start(seen.of(nil), nil)
		time.Sleep(500 * time.Millisecond) // the store has found nothing, and its reply is on the way
		b.append("e")
		time.Sleep(10 * time.Second)
		run.stop()
		if all := seen.list(); len(all) != 1 || all[0].at > 2*time.Second {
			b.t.Errorf("handled %v", all)
		}
	})
}

// The loop that fetches always notices that there is room. Without hints and polls, all events are handled at once.
func TestRoomIsNoticed(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for n := 1; n <= 12; n++ {
		withGroup(t, func(b *testbed) {
			b.timing.PollInterval = time.Hour
			b.append(numbered("e", 300)...)
			all := make(chan struct{})
			options := &rheo.ConsumerOptions{Concurrency: 1 + n/3, MaxInFlight: 1 + n}
			run := b.run(rheo.NewConsumer(b.withoutHints(), countTo(300, all), options))
			start := time.Now()
			<-all
			run.stop()
			if took := time.Since(start); took != 0 {
				b.t.Errorf("MaxInFlight %d: took %v", 1+n, took)
			}
		})
	}
}

// A call to the store that hangs is given up after 3 seconds.
func TestHangingCalls(t *testing.T) {
	t.Parallel()
	for _, op := range []faultstore.Op{faultstore.Groups, faultstore.Fetch, faultstore.Settle} {
		for name, fault := range map[string]faultstore.Fault{"call": faultstore.Hold(nil), "reply": faultstore.HoldReply(nil)} {
			withGroup(t, func(b *testbed) {
				b.timing.LeaseDuration = 30 * time.Second
				b.append(numbered("e", 3)...)
				b.store.Inject(faultstore.Times(1, fault), op)
				var handled atomic.Int32
				run := b.start(func(context.Context, *rheo.Delivery) error {
					handled.Add(1)
					return nil
				}, nil)
				time.Sleep(time.Minute)
				run.stop()
				if took := b.store.Calls(op)[0].Took; took != 3*time.Second {
					b.t.Errorf("%s of %s: given up after %v", name, op, took)
				}
				if b.lag() != 0 || handled.Load() < 3 {
					b.t.Errorf("%s of %s: lag %d, %d handled", name, op, b.lag(), handled.Load())
				}
			})
		}
	}
}
