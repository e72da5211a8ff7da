package limiter

import (
	"context"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/rates/ratestate"
	"github.com/rheo-go/rheo/internal/rates/semaphore"
	"github.com/rheo-go/rheo/store"
)

// withSlots runs a test with a run that has asked for ten slots, of which the group allows two.
func withSlots(t *testing.T, test func(b *testbed, l *leaser)) {
	t.Helper()
	withLimits(t, store.Limits{MaxConcurrent: 2}, func(b *testbed) {
		b.slots.Ask(10)
		test(b, &leaser{semaphore: b.slots, expiry: time.NewTimer(0)})
	})
}

// readDemand returns what the run would tell the other processes.
func (b *testbed) readDemand() semaphore.Demand {
	d, _, _ := b.slots.planUpdate(&ratestate.Places{Now: rates.TimeOf(time.Now())}, 0)
	return d
}

func (b *testbed) takeWakeUp() bool {
	select {
	case <-b.slots.wake:
		return true
	default:
		return false
	}
}

func TestLimitChangesOnlyWithNewerProof(t *testing.T) {
	t.Parallel()
	withSlots(t, func(b *testbed, _ *leaser) {
		b.slots.SetLimit(5, time.Now().Add(-time.Second))
		b.pass(limitInterval)
		b.NoteFetch(Plan{}, time.Now(), 0, &store.FetchReport{})
		b.must(b.TakeStep(b.t.Context()))
		if b.slots.Limit() != 2 || b.statusReads != 1 {
			b.t.Errorf("the limit is %d after %d reads of the group, want 2 after one", b.slots.Limit(), b.statusReads)
		}
	})
}

func TestSurplusSlotIsReturnedAtOnce(t *testing.T) {
	t.Parallel()
	withSlots(t, func(b *testbed, l *leaser) {
		b.must(l.update(b.t.Context()))
		b.slots.TryAcquire()
		b.slots.TryAcquire()
		adoptOneOfTwo := func() {
			b.slots.adoptShare(semaphore.Share{Places: 1}, 2, 2, time.Now().Add(time.Minute), l.expiry)
		}
		adoptOneOfTwo()
		b.takeWakeUp()
		b.slots.Release()
		if !b.takeWakeUp() {
			b.t.Error("a handler has returned, and its slot stays leased")
		}
		adoptOneOfTwo()
		if !b.takeWakeUp() {
			b.t.Error("a handler has returned during the write, and its slot stays leased")
		}
	})
}

func TestRunKeepsTheSlotsThatItIsAboutToUse(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(b *testbed){
		"a batch is filling up": func(b *testbed) { b.fetch("a") },
		"it is between two calls": func(b *testbed) {
			b.slots.TryAcquire()
			b.slots.Release()
		},
	} {
		withSlots(t, func(b *testbed, l *leaser) {
			b.must(l.update(b.t.Context()))
			prepare(b)
			if used := b.readDemand().Used; used != 1 {
				b.t.Errorf("%s: %d slots count as used", name, used)
			}
		})
	}
}

func TestIdleRunWantsSlotsForProbesAndSuspects(t *testing.T) {
	t.Parallel()
	withSlots(t, func(b *testbed, _ *leaser) {
		b.pass(time.Minute)
		b.hasIncident = true
		b.slots.Pin()
		if d := b.readDemand(); d.Wanted != 2 || d.ShortSince == 0 || d.Pinned != 1 {
			b.t.Errorf("the demand is %+v", d)
		}
	})
}

func TestServedRunGoesBehindTheOthers(t *testing.T) {
	t.Parallel()
	withSlots(t, func(b *testbed, l *leaser) {
		b.must(l.update(b.t.Context()))
		if b.readDemand().ShortSince != 0 {
			b.t.Error("it requests more slots before it has used the new ones")
		}
		b.slots.TryAcquire()
		b.slots.TryAcquire()
		first := b.readDemand().ShortSince
		b.pass(time.Second)
		b.slots.demand.noteStored(2, 1)
		if second := b.readDemand().ShortSince; second <= first {
			b.t.Errorf("it has given up a slot, and its request still counts from %v", second)
		}
	})
}

func TestLeaserPollsOftenOnlyAroundAHandover(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		leaser             leaser
		lease, least, most time.Duration
	}{
		"is next":             {leaser{isListed: true, isNext: true}, time.Minute, 100 * ms, 100 * ms},
		"gives its last slot": {leaser{isGiving: true}, time.Minute, 100 * ms, 100 * ms},
		"waits with others":   {leaser{}, time.Minute, time.Second, 2 * time.Second},
		"has a short lease":   {leaser{isListed: true}, 600 * ms, 100 * ms, 100 * ms},
	} {
		withSlots(t, func(b *testbed, _ *leaser) {
			b.slots.config.Leases = lease.NewManager(&lease.Config{Duration: test.lease, CallTime: &b.callTime})
			test.leaser.semaphore = b.slots
			if delay := test.leaser.chooseDelay(); delay < test.least || delay > test.most {
				b.t.Errorf("a run that %s polls after %v", name, delay)
			}
		})
	}
}

func TestLeaserBacksOffWhileItLoses(t *testing.T) {
	t.Parallel()
	withSlots(t, func(b *testbed, l *leaser) {
		b.latency = 10 * ms
		b.losesSwap = true
		ctx, cancel := context.WithTimeout(b.t.Context(), 2*time.Second)
		defer cancel()
		if l.update(ctx) == nil || b.swaps > 100 {
			b.t.Errorf("%d writes in the time of 200 reads", b.swaps)
		}
	})
}

func TestLeaserOverwritesADoubtfulWrite(t *testing.T) {
	t.Parallel()
	withSlots(t, func(b *testbed, l *leaser) {
		b.must(l.update(b.t.Context()))
		l.isInDoubt = true
		b.must(l.update(b.t.Context()))
		if b.swaps != 2 {
			b.t.Errorf("%d writes, so the delayed one could still succeed", b.swaps)
		}
	})
}

func TestShareEndsBeforeItsLease(t *testing.T) {
	t.Parallel()
	withSlots(t, func(b *testbed, l *leaser) {
		b.must(l.update(b.t.Context()))
		b.pass(b.leases.LeaseTime() * 9 / 10)
		if b.slots.TryAcquire() {
			b.t.Error("cancelled handlers have no time to return before another process takes their slots")
		}
	})
}
