package limiter

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/rates/ratestate"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// The tests of this package check single rules that save time or calls, in simulated time. Package consumertest checks
// the limits themselves, with whole consumers.

const ms = time.Millisecond

var hourly = store.Rate{Events: 1, Per: time.Hour}

// testbed has a limiter, and plays both its store and its consumer. Nothing runs the semaphore's leaser.
type testbed struct {
	*Limiter
	lease.Owner // only for the methods that no test calls

	t        *testing.T
	slots    *Semaphore
	leases   *lease.Manager
	callTime timing.CallTime
	limits   store.Limits // as fetches report them

	records   map[int64]store.LimitRecord
	latency   time.Duration
	losesSwap bool
	swaps     int
	sweeps    int
	expired   int // how many records a sweep can remove

	isFailing   bool
	hasIncident bool
	statusReads int
	fetchDelays []time.Duration
	openedKeys  []string
	sequence    int64

	mu       sync.Mutex
	released []store.Settlement
}

func withLimits(t *testing.T, limits store.Limits, test func(b *testbed)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &testbed{t: t, limits: limits, records: make(map[int64]store.LimitRecord)}
		b.leases = lease.NewManager(&lease.Config{
			Store: b, Owner: b, Settles: b, Renewals: b,
			Duration: 24 * time.Hour, CallTime: &b.callTime, Pace: new(timing.Pace),
		})
		defer b.leases.Start(t.Context())(time.Second)
		b.slots = NewSemaphore(&SemaphoreConfig{
			Leases: b.leases, Calls: b,
			CountSlow:   func() (int, bool) { return 0, b.hasIncident },
			HasFailures: func() bool { return b.hasIncident },
			Yields:      func() bool { return b.isFailing },
		})
		b.Limiter = New(&Config{
			Leases: b.leases, Slots: b.slots, Calls: b, Logger: slog.New(slog.DiscardHandler),
			FetchAfter: func(delay time.Duration) { b.fetchDelays = append(b.fetchDelays, delay) },
			FetchTime:  func() time.Duration { return b.latency },
			Yields:     func(context.Context) bool { return b.isFailing },
			ReadStatus: b.readStatus, OpenKeys: b.noteOpened,
		})
		b.Start(&Group{Records: ratestate.Records{Keeper: b}, Limits: limits}, func([][]*lease.Lease) {})
		b.slots.SetLimit(limits.MaxConcurrent, time.Now())
		test(b)
	})
}

func (b *testbed) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// plan plans a fetch for ten free handlers.
func (b *testbed) plan() Plan {
	b.t.Helper()
	plan, err := b.PlanFetch(b.t.Context(), 10, 10)
	b.must(err)
	return plan
}

// fetch leases one event.
func (b *testbed) fetch(key string) *lease.Lease {
	b.sequence++
	l := &lease.Lease{Key: key}
	l.Event.Sequence = b.sequence
	b.leases.Add(b.t.Context(), []*lease.Lease{l}, nil)
	b.NoteFetch(Plan{Max: 1}, time.Now(), 1, &store.FetchReport{Limits: b.limits})
	return l
}

// admit checks a fetched event against the limits.
func (b *testbed) admit(l *lease.Lease) *lease.Lease {
	b.t.Helper()
	b.Admit([][]*lease.Lease{{l}})
	b.must(b.TakeStep(b.t.Context()))
	return l
}

// startEvent admits an event and starts its handler, so that its charge is never refunded.
func (b *testbed) startEvent(key string) {
	b.t.Helper()
	l := b.admit(b.fetch(key))
	if !b.MayBegin(b.t.Context(), l) || !l.BeginWork(func(error) {}) {
		b.t.Fatalf("the event of %s may not start", key)
	}
}

func (b *testbed) listReleased() []store.Settlement {
	synctest.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.released
}

// snapshotOf returns the state of a store in which only one scope has a record, which throttles it.
func (b *testbed) snapshotOf(scope rates.Scope, throttle time.Duration) *rates.Snapshot {
	now := rates.TimeOf(time.Now())
	b.clock = storeClock{isKnown: true, reading: now, readAt: time.Now()}
	return &rates.Snapshot{Now: now, States: map[rates.Scope]rates.State{scope: {ThrottledUntil: now.Add(throttle)}}}
}

// snapshotAfterCharge returns the state of a store in which another process has charged the group some time ago.
func (b *testbed) snapshotAfterCharge(ago time.Duration) *rates.Snapshot {
	s := b.snapshotOf(rates.Group, 0)
	s.States[rates.Group] = rates.State{Start: s.Now.Add(-ago), Count: 1, IdleAt: s.Now.Add(24 * time.Hour)}
	return s
}

func (b *testbed) readStatus(context.Context) (isPaused, hasLimits bool, err error) {
	b.statusReads++
	time.Sleep(b.latency)
	return false, b.limits != store.Limits{}, nil
}

func (b *testbed) noteOpened(_ context.Context, keys []string) error {
	b.openedKeys = append(b.openedKeys, keys...)
	return nil
}

func (b *testbed) ReadLimits(_ context.Context, r store.ReadLimitsRequest) ([]store.LimitRecord, time.Time, error) {
	time.Sleep(b.latency)
	var found []store.LimitRecord
	for _, id := range r.IDs {
		if record, ok := b.records[id]; ok {
			found = append(found, record)
		}
	}
	return found, time.Now(), nil
}

func (b *testbed) SwapLimits(_ context.Context, _ store.LimitGroup, swaps []store.LimitSwap) ([]bool, error) {
	b.swaps++
	stored := make([]bool, len(swaps))
	for i, swap := range swaps {
		stored[i] = !b.losesSwap
		if stored[i] {
			b.records[swap.ID] = swap.LimitRecord
		}
	}
	return stored, nil
}

func (b *testbed) RemoveLimits(_ context.Context, _ store.LimitGroup, limit int) (int, error) {
	b.sweeps++
	removed := min(limit, b.expired)
	b.expired -= removed
	return removed, nil
}

func (b *testbed) AnnounceLimits(context.Context, store.LimitGroup, store.Announcement) error {
	return nil
}

func (b *testbed) Settle(_ context.Context, r store.SettleRequest) ([]error, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.released = append(b.released, r.Settlements...)
	return make([]error, len(r.Settlements)), nil
}

func (b *testbed) Renew(_ context.Context, r store.RenewRequest) ([]error, error) {
	return make([]error, len(r.Leases)), nil
}

func (b *testbed) WithTimeout(ctx context.Context, most time.Duration) (timed context.Context, end func()) {
	return context.WithTimeout(ctx, most)
}

func (b *testbed) Record(context.Context, error) int                { return 0 }
func (b *testbed) SettleDelay(lease.SettledBatch) time.Duration     { return 0 }
func (b *testbed) BeforeSettle(context.Context, []lease.Settlement) {}
func (b *testbed) Settled(context.Context, *lease.Settlement)       {}
func (b *testbed) Lost(context.Context, []*lease.Lease)             {}
func (b *testbed) Removed([]*lease.Lease, bool)                     {}

// pass lets simulated time pass.
func (b *testbed) pass(d time.Duration) { time.Sleep(d) }
