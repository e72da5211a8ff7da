package consumer

import (
	"errors"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker"
	"github.com/rheo-go/rheo/internal/consumer/reasons"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/store"
)

// One handler gets all events of an ordered key or partition, and must begin them before their permit ends.
func TestOrderedFetchFitsIntoThePermit(t *testing.T) {
	t.Parallel()
	for _, ordering := range []string{byKey, byPartition} {
		withConsumer(t, GroupConfig{Ordering: ordering, Rate: store.Rate{Events: 1000, Per: time.Second}}, func(b *testbed) {
			b.measureHandlers()
			size, perKey := b.loop.countDemand()
			if min(size.Events, perKey) != 3 { // within half of the permit's 51 ms
				b.t.Errorf("ordered by %s, it wants %d events, and %d per key", ordering, size.Events, perKey)
			}
		})
	}
}

func TestLargeEventsMakeFetchesSmaller(t *testing.T) {
	t.Parallel()
	withConsumer(t, GroupConfig{}, func(b *testbed) {
		b.prepareEvents(1)[0].Size = maxFetchBytes / 2
		b.fetch(breaker.AsUsual)
		b.fetch(breaker.AsUsual)
		if b.group.request.Max != 3 {
			b.t.Errorf("it asks a store that may not count bytes for %d events of 4 MiB", b.group.request.Max)
		}
	})
}

func TestBacklogsOfKeysAreFetchedRoundRobin(t *testing.T) {
	t.Parallel()
	withConsumer(t, GroupConfig{Ordering: byKey}, func(b *testbed) {
		b.loop.backlogs.needRoundRobin = true
		b.fetch(breaker.AsUsual)
		if b.group.request.Turns == nil {
			b.t.Error("the fetch follows the log")
		}
	})
}

func TestSuspectDoesNotWaitForEventsOfTheSameFetch(t *testing.T) {
	t.Parallel()
	withConsumer(t, GroupConfig{}, func(b *testbed) {
		b.prepareEvents(5)
		b.group.report.SuspectDue = true
		b.fetch(breaker.AsUsual)
		if len(b.queue) > 0 {
			b.t.Errorf("the handlers get %d events", len(b.queue))
		}
	})
}

func TestFailingRunPausesAfterAnEmptyFetch(t *testing.T) {
	t.Parallel()
	withConsumer(t, GroupConfig{}, func(b *testbed) {
		b.fetch(breaker.InRounds)
		wait := b.loop.schedule.findWait()
		if wait.reason != reasons.CircuitOpen || wait.events {
			b.t.Errorf("it competes with healthy processes for the next event: %+v", wait)
		}
	})
}

func TestBusyRunDoesNotWaitForIdleCalls(t *testing.T) {
	t.Parallel()
	withConsumer(t, GroupConfig{}, func(b *testbed) {
		b.prepareEvents(1)
		b.fetch(breaker.AsUsual)
		for range maxIdleCalls {
			b.idleCalls.take(b.t.Context())
		}
		defer time.AfterFunc(time.Minute, b.idleCalls.free).Stop()
		began := time.Now()
		b.fetch(breaker.AsUsual)
		if time.Since(began) > 0 {
			b.t.Errorf("it has waited %v for the calls of idle runs", time.Since(began))
		}
	})
}

func TestContentionIsNoOutage(t *testing.T) {
	t.Parallel()
	withConsumer(t, GroupConfig{}, func(b *testbed) {
		b.group.latency = 3 * time.Second
		b.group.report.Others = 19
		b.group.err = errors.Join(errkind.ErrBusy, errkind.ErrUnavailable)
		b.fetch(breaker.AsUsual)
		if pause := time.Until(b.loop.schedule.backoff.until); pause < 3*time.Second {
			b.t.Errorf("it adds another call to the queue after %v", pause)
		}
		if leaseTime := b.leases.LeaseTime(); leaseTime != 18*time.Second {
			b.t.Errorf("leases last %v, want the time of six calls", leaseTime)
		}
		ctx, end := b.fetches.WithTimeout(b.t.Context(), time.Hour)
		defer end()
		deadline, _ := ctx.Deadline()
		if timeout := time.Until(deadline); timeout != 18*time.Second {
			b.t.Errorf("the next timeout is %v, want 6s and four calls in the queue", timeout)
		}
	})
}

func TestLeasesGrowToOneMinuteAtMost(t *testing.T) {
	t.Parallel()
	withConsumer(t, GroupConfig{}, func(b *testbed) {
		_, end := b.calls.callTime.WithQueuedTimeout(b.t.Context(), time.Minute, time.Minute)
		b.pass(20 * time.Second)
		end()
		if leaseTime := b.leases.LeaseTime(); leaseTime != time.Minute {
			b.t.Errorf("after a crash, events would wait %v", leaseTime)
		}
	})
}

func TestFailedPollCausesAFetch(t *testing.T) {
	t.Parallel()
	withConsumer(t, GroupConfig{}, func(b *testbed) {
		b.Polled(b.t.Context(), false, errkind.ErrUnavailable)
		if !received(b.wakeups.events) {
			b.t.Error("the run gets no events while only its polls fail")
		}
	})
}

func TestRunKeepsItsNotificationsIfAReaderCannotHelp(t *testing.T) {
	t.Parallel()
	for _, capabilities := range []store.Capabilities{{NotifiesByType: true}, {Timing: store.Timing{PollInterval: time.Minute}}} {
		withConsumer(t, GroupConfig{}, func(b *testbed) {
			b.group.capabilities = capabilities
			if b.subscribe() != nil {
				b.t.Errorf("it may rely on the shared read with %+v", capabilities)
			}
		})
	}
}
