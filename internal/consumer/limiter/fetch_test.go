package limiter

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/store"
)

var tenPerSecond = store.Rate{Events: 10, Per: time.Second}

func TestProcessThatKeepsLosingLetsTheWinnerGoFirst(t *testing.T) {
	t.Parallel()
	withLimits(t, store.Limits{Rate: tenPerSecond}, func(b *testbed) {
		for losses, want := range []bool{false, false, true} {
			b.groupWait = groupWait{losses: losses}
			b.planPoll(b.snapshotAfterCharge(110 * ms))
			if b.groupWait.mustWait != want {
				b.t.Errorf("after %d losses, it waits: %v", losses, b.groupWait.mustWait)
			}
		}
	})
}

// A backoff would leave the quota to the last winner, which may be broken too, or read other partitions.
func TestFailingAndRestrictedProcessesKeepCompeting(t *testing.T) {
	t.Parallel()
	for isFailing, ago := range map[bool]time.Duration{false: 0, true: peerLead} {
		withLimits(t, store.Limits{Rate: tenPerSecond}, func(b *testbed) {
			b.yields.Store(isFailing)
			b.group.HasOwnPartitions = !isFailing
			for range 10 {
				b.planPoll(b.snapshotAfterCharge(ago))
			}
			if wait := time.Until(b.groupWait.pollAt); wait > 150*ms {
				b.t.Errorf("failing is %v: it polls after %v, for quota that is free in 100 ms", isFailing, wait)
			}
		})
	}
}

func TestFetchLooksAheadOnlyIfKeysHaveToWait(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		limits       store.Limits
		leased, want int
	}{
		{store.Limits{RatePerKey: tenPerSecond}, 10, maxQueuedNew},
		{store.Limits{HasPausedKeys: true}, 5, maxQueuedNew},
		{store.Limits{HasPausedKeys: true}, 10, 10},
	} {
		withLimits(t, test.limits, func(b *testbed) {
			b.NoteFetch(Plan{Max: 10}, time.Now(), test.leased, &store.FetchReport{Limits: test.limits, Skipped: 1})
			if got := b.plan().Turns.New; got != test.want {
				b.t.Errorf("%+v: the next fetch queues %d events", test, got)
			}
		})
	}
}

func TestRoundRobinQueuesMoreThanItLeases(t *testing.T) {
	t.Parallel()
	for leases, want := range map[int]int{10: 200, 1000: maxQueuedNew} {
		if got := (Plan{Max: leases}).WithRoundRobin().Turns.New; got != want {
			t.Errorf("a fetch of %d events queues %d, want %d", leases, got, want)
		}
	}
}

// Such fetches find a small key behind a backlog, and report new limits.
func TestWaitingRunStillQueuesEvents(t *testing.T) {
	t.Parallel()
	for limits, wanted := range map[store.Limits]int{{Rate: hourly}: 10, {MaxConcurrent: 1}: 0} {
		withLimits(t, limits, func(b *testbed) {
			b.slots.Ask(10)
			b.admit(b.fetch("a")).BeginWork(nil)
			expect := func(when string, want bool) {
				plan, err := b.PlanFetch(b.t.Context(), wanted, 10)
				if err != nil || plan.LeasesNothing() != want {
					b.t.Errorf("%+v, %s: %+v, %v", limits, when, plan, err)
				}
			}
			expect("right after a fetch", false)
			b.NoteFetch(Plan{Max: 1}, time.Now(), 1, &store.FetchReport{Limits: limits, Skipped: 1})
			expect("with new events left", true)
			b.pass(limitInterval)
			expect("after a pause", true)
		})
	}
}

func TestPrefetchFitsIntoThePermit(t *testing.T) {
	t.Parallel()
	withLimits(t, store.Limits{Rate: store.Rate{Events: 100, Per: time.Second}}, func(b *testbed) {
		if within, _ := b.BeginWithin(); within != 30*ms {
			b.t.Errorf("it prefetches for %v, with permits of 60 ms", within)
		}
	})
}

func TestClosedKeysAreBounded(t *testing.T) {
	t.Parallel()
	withLimits(t, store.Limits{HasPausedKeys: true}, func(b *testbed) {
		for i := range 3 * manyClosedKeys {
			key := strconv.Itoa(i)
			b.closeKey(key, b.snapshotOf(rates.Key(key), 24*time.Hour))
		}
		b.pass(time.Second)
		closed := b.listClosed()
		left := rates.Time(closed["0"]).Sub(b.clock.now())
		if len(closed) != manyClosedKeys || left > MaxClosedTime {
			b.t.Errorf("a fetch closes %d keys for %v", len(closed), left)
		}
	})
}

func TestKeyThatWasResumedDuringAFetchOpensAtShutdown(t *testing.T) {
	t.Parallel()
	withLimits(t, store.Limits{HasPausedKeys: true}, func(b *testbed) {
		b.closeKey("a", b.snapshotOf(rates.Key("a"), time.Hour))
		b.listClosed()
		b.Stop(b.t.Context())
		if !slices.Equal(b.openedKeys, []string{"a"}) {
			b.t.Errorf("it has opened %v", b.openedKeys)
		}
	})
}
