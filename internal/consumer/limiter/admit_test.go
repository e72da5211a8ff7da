package limiter

import (
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/store"
)

// Without the timer, a key would get one event per poll. Without closing it, its next event would be fetched in vain.
func TestChargePlansTheNextFetchOfItsKey(t *testing.T) {
	t.Parallel()
	for isFailing, want := range map[bool]time.Duration{false: time.Second, true: 2500 * ms} {
		withLimits(t, store.Limits{RatePerKey: store.Rate{Events: 1, Per: time.Second}}, func(b *testbed) {
			b.isFailing = isFailing
			b.plan()
			b.admit(b.fetch("a"))
			if !slices.Equal(b.fetchDelays, []time.Duration{want}) {
				b.t.Errorf("failing is %v: it fetches after %v, want %v", isFailing, b.fetchDelays, want)
			}
			if b.plan().Turns.Closed["a"] == 0 {
				b.t.Error("the next fetch does not skip the key")
			}
		})
	}
}

func TestPermitAllowsForTheUsualLatency(t *testing.T) {
	t.Parallel()
	withLimits(t, store.Limits{RatePerKey: store.Rate{Events: 100, Per: time.Second}}, func(b *testbed) {
		b.latency = 200 * ms // the rate allows an event to be only 60 ms late
		b.admit(b.fetch("a"))
		b.admit(b.fetch("b"))
		if !b.MayBegin(b.t.Context(), b.admit(b.fetch("c"))) {
			b.t.Error("every permit expires during its check")
		}
	})
}

func TestPermitEndsBeforeAPauseMustTakeEffect(t *testing.T) {
	t.Parallel()
	withLimits(t, store.Limits{Rate: hourly}, func(b *testbed) {
		l := b.fetch("a")
		b.pass(3 * time.Second)
		permit := b.admit(l).Permit
		if time.Until(permit.Ends) != time.Second || time.Until(permit.BatchEnds) != 10*ms {
			b.t.Errorf("it must begin within %v, and waits %v for a batch", time.Until(permit.Ends), time.Until(permit.BatchEnds))
		}
	})
}

func TestRefundOpensTheKey(t *testing.T) {
	t.Parallel()
	withLimits(t, store.Limits{RatePerKey: hourly}, func(b *testbed) {
		b.admit(b.fetch("a"))
		b.pass(time.Minute)
		b.must(b.TakeStep(b.t.Context()))
		if !slices.Equal(b.openedKeys, []string{"a"}) {
			b.t.Errorf("it has opened %v", b.openedKeys)
		}
	})
}

func TestRefusedEventIsKeptOrDelayed(t *testing.T) {
	t.Parallel()
	const kept = -1
	for name, test := range map[string]struct {
		keyWait, want      time.Duration // without a keyWait, the event waits for the group's rate
		isProbe, isSuspect bool
		lastFetch          lastFetch
	}{
		"an ordinary event":            {keyWait: time.Hour, want: 0},
		"a key that was to be skipped": {keyWait: time.Hour, lastFetch: lastFetch{closed: map[string]int64{"a": 1 << 62}}, want: 2 * time.Second},
		"an ordered partition":         {keyWait: time.Hour, lastFetch: lastFetch{isOrdered: true}, want: 2 * time.Second},
		"a probe":                      {isProbe: true, want: kept},
		"a suspect with a short wait":  {isSuspect: true, keyWait: 3 * time.Second, want: kept},
		"a suspect with a long wait":   {isSuspect: true, keyWait: time.Hour, want: time.Minute},
	} {
		withLimits(t, store.Limits{Rate: hourly}, func(b *testbed) {
			l := b.fetch("a")
			l.SetProbe(test.isProbe)
			l.Token.Alone = test.isSuspect
			b.lastFetch = test.lastFetch
			s := b.snapshotAfterCharge(0)
			if test.keyWait > 0 {
				s = b.snapshotOf(rates.Key("a"), test.keyWait)
			}
			b.refuseBatch([]*lease.Lease{l}, s)
			got := time.Duration(kept)
			for _, release := range b.listReleased() {
				got = release.Delay
			}
			if got != test.want {
				b.t.Errorf("%s: the delay is %v, want %v", name, got, test.want)
			}
		})
	}
}

func TestOldEventBeginsAfterOneMoreCall(t *testing.T) {
	t.Parallel()
	for limits, want := range map[store.Limits]bool{{}: true, {Rate: hourly}: false} {
		withLimits(t, store.Limits{}, func(b *testbed) {
			l := b.fetch("a")
			b.pass(time.Minute)
			b.limits = limits
			b.latency = 10 * time.Second
			for range 2 {
				if b.MayBegin(b.t.Context(), l) != want || b.statusReads != 1 {
					b.t.Errorf("with %+v and %d calls, want %v after one", limits, b.statusReads, want)
				}
			}
		})
	}
}

func TestThrottleStopsPrefetchedEvents(t *testing.T) {
	t.Parallel()
	withLimits(t, store.Limits{}, func(b *testbed) {
		throttled := b.fetch("a")
		throttled.BeginWork(nil)
		next := b.fetch("a")
		batch := []lease.Settlement{{Lease: throttled, Decision: lease.Decision{IsThrottle: true, Delay: time.Minute}}}
		b.NoteThrottles(batch)
		if b.MayBegin(b.t.Context(), next) || b.plan().Max > 0 {
			b.t.Error("the consumer continues while the throttle is being saved")
		}
		b.SaveThrottles(b.t.Context(), batch)
		if next.IsQueued() || !slices.Equal(b.fetchDelays, []time.Duration{time.Minute}) {
			b.t.Errorf("the next event is queued: %v; it fetches after %v", next.IsQueued(), b.fetchDelays)
		}
	})
}

func TestSweepsContinueWhileTheGroupHasLimits(t *testing.T) {
	t.Parallel()
	withLimits(t, store.Limits{RatePerKey: hourly}, func(b *testbed) {
		for range 2 {
			b.expired = 2500 // by processes that have gone
			for b.NextStep().IsDue() {
				b.must(b.TakeStep(b.t.Context()))
			}
			if b.expired > 0 {
				b.t.Errorf("%d records are left", b.expired)
			}
			b.pass(sweepInterval)
		}
	})
}

func TestSteadyChargesCauseOneSweepPerMinute(t *testing.T) {
	t.Parallel()
	withLimits(t, store.Limits{RatePerKey: store.Rate{Events: 20, Per: time.Second}}, func(b *testbed) {
		for range 270 {
			b.startEvent("a")
			b.pass(time.Second)
		}
		if b.sweeps != 5 {
			b.t.Errorf("%d sweeps in four and a half minutes, want one at the start and one per minute", b.sweeps)
		}
	})
}

// A sweep at the first expiry would leave the other record behind until the next regular sweep.
func TestOneSweepRemovesRecordsThatExpireTogether(t *testing.T) {
	t.Parallel()
	withLimits(t, store.Limits{RatePerKey: store.Rate{Events: 1, Per: 2 * time.Minute}}, func(b *testbed) {
		b.must(b.TakeStep(b.t.Context())) // the sweep at the start
		for _, key := range []string{"a", "b"} {
			b.startEvent(key)
			b.pass(5 * time.Second)
		}
		for b.sweeps < 2 {
			b.pass(time.Second)
			b.must(b.TakeStep(b.t.Context()))
		}
		expired := 0
		for _, record := range b.records {
			if record.Expires <= time.Now().UnixMicro() {
				expired++
			}
		}
		if expired != 2 {
			b.t.Errorf("%d records have expired at the time of the sweep, want 2", expired)
		}
	})
}

func TestThrottleOfLongAgoCausesNoSweep(t *testing.T) {
	t.Parallel()
	withLimits(t, store.Limits{WaitsUntil: 1_000_000}, func(b *testbed) {
		if b.NextStep().IsSet() {
			b.t.Error("a sweep is planned")
		}
	})
}
