package consumertest

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// These tests put consumers into chosen troubles. Package simulation generates many more.

// trouble has a backlog of events that fail until its end, and a new event every five seconds.
type trouble struct {
	backlog    func(i int) rheo.Event
	newFail    bool // the new events fail, too
	firstFails bool // every call of the first consumer fails, and no other
	sharesType bool // new events of the backlog's type succeed, which gives the backlog its first attempts
}

const troubleBacklog, troubleTime = 600, 5 * time.Minute

// troubledService is a handler that notes when each event was finished.
type troubledService struct {
	trouble
	start time.Time

	mu       sync.Mutex
	appended map[string]time.Duration
	finished map[string]time.Duration
	failures int
}

func (s *troubledService) fails(id string, consumer int) bool {
	switch {
	case time.Since(s.start) >= troubleTime:
		return false
	case s.firstFails:
		return consumer == 0
	}
	return s.newFail || strings.HasPrefix(id, "old")
}

func (s *troubledService) handlerOf(consumer int) rheo.Handler {
	return func(_ context.Context, d *rheo.Delivery) error {
		fails := s.fails(d.ID, consumer)
		passTime(20 * time.Millisecond)
		s.mu.Lock()
		defer s.mu.Unlock()
		if fails {
			s.failures++
			return errHandler
		}
		s.finished[d.ID] = time.Since(s.start)
		return nil
	}
}

func (s *troubledService) appendEach(b *testbed, prefix string, n int, event func(int) rheo.Event) {
	b.t.Helper()
	b.appendEach(prefix, n, event)
	for i := range n {
		s.appended[fmt.Sprint(prefix, i)] = time.Since(s.start)
	}
}

// expectInTime checks that each event was handled within a minute of its append, or two minutes after the trouble if it could not be before.
func (s *troubledService) expectInTime(t *testing.T) {
	t.Helper()
	var late []string
	for id, appended := range s.appended {
		limit := appended + time.Minute
		if !s.firstFails && (s.newFail || strings.HasPrefix(id, "old")) {
			limit = troubleTime + 2*time.Minute
		}
		if finished, ok := s.finished[id]; !ok || finished > limit {
			late = append(late, id)
		}
	}
	if len(late) > 0 {
		t.Errorf("%d of %d events were not handled in time, such as %s", len(late), len(s.appended), late[0])
	}
}

// Healthy events are handled within a minute, whatever fails in front of them. Failing calls stay few, and all is done two minutes after the
// trouble, also if every process is restarted during it, and just before its end.
func TestTroublesWithRestarts(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	ownKeys := withKeys("old", troubleBacklog)
	for name, trouble := range map[string]trouble{
		"outage":             {backlog: ownKeys, newFail: true},
		"100 keys":           {backlog: withKeys("down", 100), sharesType: true},
		"one type":           {backlog: func(i int) rheo.Event { return rheo.Event{Key: fmt.Sprint(i), Type: "unknown"} }},
		"payloads":           {backlog: ownKeys, sharesType: true},
		"one broken process": {backlog: ownKeys, firstFails: true},
	} {
		for ordering, consumers := range map[rheo.Ordering]int{rheo.OrderingNone: 3, rheo.OrderingKey: 2} {
			t.Run(fmt.Sprintf("%s/%s", name, ordering), func(t *testing.T) {
				t.Parallel()
				withConfig(t, 4, rheo.GroupConfig{Ordering: ordering}, func(b *testbed) { b.playTrouble(trouble, consumers) })
			})
		}
	}
}

func (b *testbed) playTrouble(trouble trouble, consumers int) {
	b.t.Helper()
	s := &troubledService{trouble: trouble, start: time.Now(), appended: map[string]time.Duration{}, finished: map[string]time.Duration{}}
	s.appendEach(b, "old", troubleBacklog, trouble.backlog)
	b.pass(time.Millisecond) // the new events are newer
	runs := make([]*running, consumers)
	starts := 0
	for elapsed := time.Duration(0); elapsed < troubleTime; elapsed += 5 * time.Second {
		// After a restart, a broken process would need 20 of the few new events to notice that it is broken.
		isRestart := !trouble.firstFails && (elapsed == 2*time.Minute || elapsed == troubleTime-5*time.Second)
		if elapsed == 0 || isRestart {
			stopAll(runs)
			for i := range runs {
				runs[i] = b.startAnother(s.handlerOf(i), nil)
				starts++
			}
		}
		name := fmt.Sprint("new", elapsed, "-")
		s.appendEach(b, name, 1, withKeys(name, 1))
		b.pass(5 * time.Second)
	}
	b.pass(2 * time.Minute)
	stopAll(runs)
	s.expectInTime(b.t)
	expectEqual(b.t, "dead letters", b.deadLetters(), nil)
	most := 2*consumers*int(troubleTime.Seconds()) + 30*starts
	if trouble.sharesType {
		most += troubleBacklog
	}
	if s.failures > most {
		b.t.Errorf("%d calls have failed, want at most %d", s.failures, most)
	}
}

func stopAll(runs []*running) {
	for _, r := range runs {
		if r != nil {
			r.stop()
		}
	}
}

// A consumer keeps a few deferred events leased for its next probes. If it stops, they are still deferred for the next process.
func TestStopKeepsEventsDeferred(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.appendEach("bad", 100, withKeys("down", 100))
		checked := 0
		for range 10 {
			_, run := b.startCustomers()
			b.pass(time.Minute)
			synctest.Wait()
			before := len(b.store.Calls(faultstore.Settle))
			run.stop()
			for _, call := range b.store.Calls(faultstore.Settle)[before:] {
				for _, s := range call.Settlements {
					// A handler that was running at the stop has failed, and the breaker judges that like any other failure.
					wasHandled := s.Reason != ""
					if !s.Lease.WasHeld || wasHandled {
						continue
					}
					checked++
					if !s.Held {
						t.Errorf("event %d has lost its mark", s.Lease.Sequence)
					}
				}
			}
		}
		if checked == 0 {
			t.Error("no stop has given back a deferred event")
		}
	})
}

// A consumer without a circuit breaker gives back a deferred event like any other, so that it is due at once.
func TestStopWithoutBreakerDefersNothing(t *testing.T) {
	t.Parallel()
	withPlainStore(t, func(b *testbed) {
		b.appendEach("bad", 100, withKeys("down", 100))
		_, run := b.startCustomers()
		b.pass(time.Minute)
		run.stop()
		b.pass(time.Hour)
		b.store.Forget()
		run = b.start(func(context.Context, *rheo.Delivery) error {
			passTime(time.Millisecond) // so quick that the consumer prefetches
			return nil
		}, &rheo.ConsumerOptions{IgnoreOutages: true, Concurrency: 1})
		b.pass(50 * time.Millisecond)
		run.stop()
		checked := 0
		for _, call := range b.store.Calls(faultstore.Settle) {
			for _, s := range call.Settlements {
				if s.Outcome == store.Release && s.Lease.WasHeld {
					checked++
				}
				if s.Held {
					t.Errorf("event %d is deferred", s.Lease.Sequence)
				}
			}
		}
		if checked == 0 {
			t.Error("the stop has given back no deferred event")
		}
	})
}

// Six processes share 30 failing events, so none of them sees 20 different ones. They notice the outage all the same, and its end.
func TestOutageSharedByManyProcesses(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.appendEach("bad", 30, withKeys("down", 30))
		c := new(customers)
		c.isDown.Store(true)
		runs := make([]*running, 6)
		for i := range runs {
			runs[i] = b.startAnother(c.handle, &rheo.ConsumerOptions{Concurrency: 5, MaxInFlight: 5})
		}
		b.pass(20 * time.Minute)
		c.isDown.Store(false)
		b.pass(2 * time.Minute)
		stopAll(runs)
		b.expectLag(0)
	})
}

// Alice's key is held, and then Bob's fails, too, so that nothing works. When Alice recovers, her events do not wait for Bob.
func TestKeyRecoversWhileAnotherFails(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		start := time.Now()
		run := b.start(func(_ context.Context, d *rheo.Delivery) error {
			elapsed := time.Since(start)
			if d.Key == "alice0" && elapsed < 10*time.Minute || d.Key == "bob0" && elapsed > 2*time.Minute {
				return errHandler
			}
			return nil
		}, nil)
		b.appendEach("alice", 200, withKeys("alice", 1))
		b.appendEach("early", 10, withKeys("bob", 1))
		b.pass(3 * time.Minute)
		b.appendEach("bob", 2000, withKeys("bob", 1))
		b.pass(8 * time.Minute)
		if holds := b.client.Holds(); len(holds) != 1 || holds[0].Key != "bob0" || holds[0].Reason != errHandler.Error() {
			t.Errorf("holds: %+v", holds)
		}
		run.stop()
		if left := b.info().Unfinished; left != 2000 {
			t.Errorf("%d events are unfinished, want the 2000 of Bob", left)
		}
	})
}

// An operator ends the wait of held events, and they are handled at once.
func TestRetryNowEndsHold(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.appendEach("bad", 500, withKeys("down", 500))
		c, run := b.startCustomers()
		b.pass(10 * time.Minute)
		probes := b.waitForFewProbes()
		c.isDown.Store(false)
		n, err := b.direct.RetryNow(t.Context())
		b.must(err)
		if n != 500-probes {
			t.Errorf("RetryNow has ended the wait of %d of 500 events, with %d in flight", n, probes)
		}
		b.pass(15 * time.Second)
		run.stop()
		b.expectLag(0)
	})
}

// waitForFewProbes returns how many events the breaker has leased to try them, once these are at most ten. Deferred
// events become due at random, so there can briefly be more.
func (b *testbed) waitForFewProbes() int64 {
	b.t.Helper()
	for range 30 {
		synctest.Wait()
		probes := b.info().InFlight
		if probes <= 10 {
			return probes
		}
		b.pass(time.Second)
	}
	b.t.Fatal("the breaker keeps more than ten events in flight")
	return 0
}

// plainStore is a store of somebody else, which can neither mark nor wake events.
type plainStore struct{ rheo.Store }

func (s plainStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	settlements := make([]store.Settlement, len(r.Settlements))
	for i, settlement := range r.Settlements {
		settlement.Held = false
		settlements[i] = settlement
	}
	r.Settlements = settlements
	return s.Store.Settle(ctx, r)
}

func (s plainStore) Capabilities() store.Capabilities {
	c := s.Store.Capabilities()
	c.WakesHeld = false
	return c
}

// With a store that cannot wake events, healthy ones go on all the same, and the others come within half an hour of the trouble's end.
func TestHoldsWithPlainStore(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.appendEach("bad", 2000, withKeys("down", 1))
		b.appendEach("good", 20, withKeys("up", 20))
		c := new(customers)
		c.isDown.Store(true)
		client := inOwnProcess(rheo.New(plainStore{b.store}, &rheo.Options{Logger: slog.New(b.logs)}))
		run := b.run(rheo.NewConsumer(groupOf(client), c.handle, nil))
		b.pass(3 * time.Minute)
		if good, failed := c.good.Load(), c.failed.Load(); good != 20 || failed > 2*180 {
			t.Errorf("%d of 20 healthy events were handled, and %d calls have failed", good, failed)
		}
		c.isDown.Store(false)
		b.pass(31 * time.Minute)
		run.stop()
		b.expectLag(0)
		if calls := b.store.Calls(faultstore.Repair); len(calls) > 0 { // it might take the unknown action for another one
			t.Errorf("the consumer has asked the store for %d repairs", len(calls))
		}
	})
}

// If the store fails just when held events are to be woken, the consumer tries again.
func TestWakeIsRepeated(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.appendEach("bad", 500, withKeys("down", 500))
		c, run := b.startCustomers()
		b.pass(time.Minute)
		b.store.Inject(faultstore.Times(10, faultstore.Fail(rheo.ErrUnavailable)), faultstore.Repair)
		c.isDown.Store(false)
		b.pass(time.Minute)
		run.stop()
		b.expectLag(0)
	})
}

// Bad events are held back with all others during an outage. Afterwards they are single failures again, and use up their attempts at their own pace.
func TestBadEventsAfterOutage(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, bad := range []int{12, 60} {
		config := rheo.GroupConfig{Ordering: rheo.OrderingKey, MinRetryDelay: 10 * time.Millisecond, MaxRetryDelay: time.Second}
		withConfig(t, 4, config, func(b *testbed) {
			b.appendEach("e", 6000, withKeys("customer", 600))
			end := time.Now().Add(15 * time.Second)
			run := b.start(func(_ context.Context, d *rheo.Delivery) error {
				passTime(100 * time.Millisecond)
				number, _ := strconv.Atoi(d.ID[1:])
				if time.Now().Before(end) || number%10 == 0 && number < 10*bad {
					return errHandler
				}
				return nil
			}, nil)
			b.pass(150 * time.Second)
			run.stop()
			if info := b.info(); info.Unfinished > 0 || info.DeadLetters != int64(bad) {
				t.Errorf("%d events are unfinished, and %d of %d bad ones are dead letters", info.Unfinished, info.DeadLetters, bad)
			}
		})
	}
}

// Every call of one process fails, and much faster than the other one works. That must delay neither live events nor a backlog for long.
func TestBrokenProcessLetsOthersGoFirst(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for name, test := range map[string]struct {
		appends, each int
		within        time.Duration // for nine events of ten
	}{
		"live":    {appends: 300, each: 2, within: 15 * time.Second},
		"backlog": {appends: 1, each: 10_000, within: 130 * time.Second}, // alone, the healthy process would need 90 s
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withGroup(t, func(b *testbed) {
				var inTime atomic.Int64
				broken := b.startAnother(func(context.Context, *rheo.Delivery) error {
					b.pass(time.Millisecond)
					return errHandler
				}, nil)
				healthy := b.startAnother(func(_ context.Context, d *rheo.Delivery) error {
					b.pass(100 * time.Millisecond)
					if time.Since(d.Timestamp) <= test.within {
						inTime.Add(1)
					}
					return nil
				}, nil)
				for i := range test.appends {
					b.appendEach(fmt.Sprint("e", i, "-"), test.each, withKeys(fmt.Sprint(i, "-"), test.each))
					b.pass(time.Second)
				}
				b.pass(test.within)
				stopAll([]*running{broken, healthy})
				if all := int64(test.appends * test.each); inTime.Load() < all*9/10 {
					t.Errorf("%d of %d events were handled within %v", inTime.Load(), all, test.within)
				}
			})
		})
	}
}
