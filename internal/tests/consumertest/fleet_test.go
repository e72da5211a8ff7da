package consumertest

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// farStore is a store across a network, whose partition serves one call after the other. All processes share its queue.
type farStore struct {
	rheo.Store
	queue    chan struct{} // has a value while a call holds the partition
	holdTime time.Duration
	others   int // how many other processes its fetches report
}

func (s farStore) waitInQueue(ctx context.Context) error {
	select {
	case s.queue <- struct{}{}:
		passTime(s.holdTime)
		<-s.queue
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Notify tells idle processes of events that another one has given back. Without it, they would learn that at a poll, up to a second later.
func (s farStore) Notify(stream string) (hints <-chan struct{}, stop func()) {
	return s.Store.(store.Notifier).Notify(stream)
}

func (s farStore) Groups(ctx context.Context, stream string, names ...string) ([]rheo.GroupInfo, error) {
	passTime(s.holdTime)
	return s.Store.Groups(ctx, stream, names...)
}

func (s farStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	if err := s.waitInQueue(ctx); err != nil {
		return nil, store.FetchReport{}, err
	}
	deliveries, report, err := s.Store.Fetch(ctx, r)
	if len(deliveries) > 0 {
		later, readErr := s.Store.Read(ctx, store.ReadRequest{Stream: r.Stream, After: deliveries[len(deliveries)-1].Sequence + 199, Limit: 1})
		report.IsShared = true
		report.Others = s.others
		report.HasBacklog = readErr == nil && len(later) > 0
		report.IsCaughtUp = !report.HasBacklog
	}
	return deliveries, report, err
}

func (s farStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	if err := s.waitInQueue(ctx); err != nil {
		return nil, err
	}
	return s.Store.Settle(ctx, r)
}

func (s farStore) Renew(ctx context.Context, r store.RenewRequest) ([]error, error) {
	if err := s.waitInQueue(ctx); err != nil {
		return nil, err
	}
	return s.Store.Renew(ctx, r)
}

// startFleet starts consumers in processes of their own. Each of their calls holds the partition for the given time.
// If there is only one process, the store reports 99 others.
func (b *testbed) startFleet(processes int, holdTime time.Duration, handler rheo.Handler, options *rheo.ConsumerOptions) (runs []*running, stop func()) {
	far := farStore{Store: b.store, queue: make(chan struct{}, 1), holdTime: holdTime, others: cmp.Or(processes-1, 99)}
	for range processes {
		client := inOwnProcess(rheo.New(far, &rheo.Options{Logger: slog.New(b.logs)}))
		runs = append(runs, b.run(rheo.NewConsumer(groupOf(client), handler, options)))
	}
	return runs, func() {
		var stopping sync.WaitGroup
		for _, run := range runs {
			stopping.Go(run.stop)
		}
		stopping.Wait()
	}
}

// The partition serves 50 calls a second. With the events of 100 ms in each, twenty processes would handle 300 events a second.
func TestCallsBecomeLargerUnderContention(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	withPlainStore(t, func(b *testbed) {
		for i := range 4 {
			b.append(numbered(fmt.Sprint(i, "-"), 8000)...)
		}
		seen := newCalls()
		_, stop := b.startFleet(20, 20*time.Millisecond, seen.of(newBlocked(100*time.Millisecond).handle), nil)
		passTime(7 * time.Second)
		before := len(seen.list())
		passTime(5 * time.Second)
		handled := len(seen.list()) - before
		stop()

		const possible = 20 * 10 * 10 * 5
		if handled < possible*9/10 {
			b.t.Errorf("%d events were handled in 5 s, and the handlers could do %d", handled, possible)
		}
		expectEqual(b.t, "warnings", b.logs.at(slog.LevelWarn, "error"), nil)
	})
}

// workAbout takes half to one and a half of a time.
func workAbout(d time.Duration) { passTime(d/2 + rand.N(d)) }

// Twenty processes get 2,000 live events a second. None prefetches events that the free handlers of another could begin.
func TestLiveEventsUnderContention(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withPlainStore(t, func(b *testbed) {
		var mu sync.Mutex
		var latencies []time.Duration
		_, stop := b.startFleet(20, 2*time.Millisecond, func(_ context.Context, d *rheo.Delivery) error {
			mu.Lock()
			latencies = append(latencies, time.Since(d.Timestamp))
			mu.Unlock()
			workAbout(20 * time.Millisecond)
			return nil
		}, nil)
		for i := range 400 {
			b.append(numbered(fmt.Sprint(i, "-"), 40)...)
			passTime(20 * time.Millisecond)
		}
		b.waitUntilFinished()
		stop()
		settled := latencies[len(latencies)/3:] // by then, the processes know the speed of their handlers
		slices.Sort(settled)
		median := settled[len(settled)/2]
		b.t.Logf("the median latency is %v", median)
		if median > 25*time.Millisecond {
			b.t.Errorf("the median latency is %v, more than the time of a handler", median)
		}
	})
}

// Twenty processes have a backlog that their handlers could finish in 10 seconds. Their settlements leave most of the partition's time to fetches.
func TestSettlerLingersUnderContention(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withPlainStore(t, func(b *testbed) {
		b.appendFor(1, numbered("key", 20_000)...)
		began := time.Now()
		_, stop := b.startFleet(20, 20*time.Millisecond, func(context.Context, *rheo.Delivery) error {
			workAbout(100 * time.Millisecond)
			return nil
		}, nil)
		passTime(10 * time.Second)
		fetches := b.store.Count(faultstore.Fetch)
		settles := b.store.Count(faultstore.Settle)
		for b.lag() > 0 {
			passTime(100 * time.Millisecond)
		}
		b.t.Logf("%v for the backlog; %d fetches and %d settlements in the first 10 s", time.Since(began), fetches, settles)
		stop()
		if settles > fetches {
			b.t.Errorf("%d settlements and %d fetches", settles, fetches)
		}
	})
}

// A deploy starts all processes at once, and their first calls are slow, because they prepare statements.
func TestProcessesThatStartTogetherDoNotTimeOut(t *testing.T) {
	t.Parallel()
	withPlainStore(t, func(b *testbed) {
		b.append(numbered("e", 2000)...)
		_, stop := b.startFleet(20, 200*time.Millisecond, newBlocked(time.Minute).handle, nil)
		passTime(5 * time.Second)
		expectEqual(b.t, "warnings", b.logs.at(slog.LevelWarn, "error"), nil)
		passTime(time.Minute)
		stop()
	})
}

// A call waits in the queue for longer than a lease lasts. That is no reason to deliver events again, or to suspect them of crashes.
func TestLeasesOutlastTheQueue(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withPlainStore(t, func(b *testbed) {
		const events = 1000
		b.append(numbered("e", events)...)
		seen := newCalls()
		options := &rheo.ConsumerOptions{LeaseDuration: 2 * time.Second}
		_, stop := b.startFleet(20, 60*time.Millisecond, seen.of(newBlocked(5*time.Second).handle), options)
		b.pass(2 * time.Minute)
		stop()
		b.expectLag(0)
		expectEqual(b.t, "dead letters", b.deadLetters(), nil)
		if calls := len(seen.list()); calls > events+20*10 { // the first leases of a process are short, because it has not yet seen the queue
			b.t.Errorf("%d calls of the handler for %d events", calls, events)
		}
	})
}

// Processes that have fetched ahead for fast events do not keep slow ones from the others.
func TestHoardIsGivenBackUnderContention(t *testing.T) {
	t.Parallel()
	withPlainStore(t, func(b *testbed) {
		b.append(numbered("fast", 3000)...)
		b.append(numbered("slow", 100)...)
		var slowCalls atomic.Int64
		slowBegins := make(chan struct{})
		noteSlow := sync.OnceFunc(func() { close(slowBegins) })
		runs, stop := b.startFleet(5, 2*time.Millisecond, func(_ context.Context, d *rheo.Delivery) error {
			if strings.HasPrefix(d.ID, "fast") {
				passTime(10 * time.Millisecond)
				return nil
			}
			noteSlow()
			slowCalls.Add(1)
			passTime(10 * time.Second)
			return nil
		}, nil)
		<-slowBegins
		passTime(2900 * time.Millisecond)
		if slowCalls.Load() != 50 {
			b.t.Errorf("within 3 s, %d of the 50 handlers have got a slow event", slowCalls.Load())
		}
		passTime(5 * time.Second)
		for _, run := range runs {
			if run.inFlight() > 10 {
				b.t.Errorf("after 8 s, a process with 10 handlers holds %d events", run.inFlight())
			}
		}
		b.waitUntilFinished()
		stop()
	})
}

// A fetch takes 100 ms, so the settler lingers for 1.5 s after it has settled the first event. The handler of the second returns meanwhile.
func TestReleaseEndsLingering(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name        string
		result      error
		wantSettled int
	}{
		{"an acknowledgement waits", nil, 1},
		{"a release does not", rheo.Release(time.Hour), 2},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			withPlainStore(t, func(b *testbed) {
				b.append("first", "second")
				secondReturns := make(chan struct{})
				_, stop := b.startFleet(1, 100*time.Millisecond, func(_ context.Context, d *rheo.Delivery) error {
					if d.ID == "first" {
						return nil
					}
					defer close(secondReturns)
					passTime(400 * time.Millisecond)
					return test.result
				}, nil)
				<-secondReturns
				passTime(700 * time.Millisecond)
				if got := b.settlements(); len(got) != test.wantSettled {
					b.t.Errorf("the store has got the settlements %q, want %d", got, test.wantSettled)
				}
				stop()
			})
		})
	}
}

// On an overloaded ledger, a process that renewed all the time would add to the queue that makes its renewals slow.
func TestSlowRenewalsLeaveTimeForOtherCalls(t *testing.T) {
	t.Parallel()
	withPlainStore(t, func(b *testbed) {
		const renewalTime, span = 2 * time.Second, 2 * time.Minute
		b.append("long")
		b.store.Inject(faultstore.Delay(renewalTime), faultstore.Renew)
		_, stop := b.startFleet(1, time.Millisecond, func(_ context.Context, d *rheo.Delivery) error {
			if d.ID == "long" {
				passTime(span + time.Minute)
			}
			passTime(time.Second) // makes the backlog last, because an idle process doesn't know that the ledger is shared
			return nil
		}, &rheo.ConsumerOptions{LeaseDuration: 30 * time.Second})
		b.append(numbered("e", 2000)...)
		passTime(time.Minute)
		before := b.store.Count(faultstore.Renew)
		passTime(span)
		renewals := b.store.Count(faultstore.Renew) - before
		stop()
		if renewals == 0 || time.Duration(renewals)*renewalTime > span/4 {
			t.Errorf("%d renewals of %v each in %v", renewals, renewalTime, span)
		}
		if slices.Contains(b.logs.at(slog.LevelWarn, ""), "leases lost") {
			t.Error("the renewals came too late")
		}
	})
}
