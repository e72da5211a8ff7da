package consumer

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

type someFinisher struct{ store.TxFinisher }

func TestSettlerLingersOnlyIfNobodyWaits(t *testing.T) {
	t.Parallel()
	live := store.FetchReport{IsCaughtUp: true}
	keyWaits := store.FetchReport{IsCaughtUp: true, KeyWaits: true}
	two := lease.SettledBatch{Events: 2}
	twoInTx := lease.SettledBatch{Events: 2, WasInTx: true}
	addFinisher := func(b *testbed) { b.Finisher = someFinisher{} }
	for name, test := range map[string]struct {
		ordering string
		report   store.FetchReport
		last     lease.SettledBatch
		prepare  func(b *testbed)
		want     time.Duration
	}{
		"live events":                {report: live, last: two, want: liveLinger},
		"a single event":             {report: live, last: lease.SettledBatch{Events: 1}},
		"transactions":               {report: live, last: twoInTx},
		"transactions to tidy up":    {last: twoInTx, prepare: addFinisher, want: txLinger},
		"keys that wait for those":   {last: twoInTx, prepare: addFinisher, ordering: byKey},
		"events without keys":        {last: twoInTx, prepare: fetchKeylessEvent, ordering: byKey, want: txLinger},
		"no keys to free":            {report: keyWaits, last: two, prepare: fetchKeylessEvent, ordering: byKey, want: liveLinger},
		"contention":                 {report: contended, last: two, want: 720 * ms},
		"an ordered partition":       {report: contended, last: two, ordering: byPartition},
		"a receiver":                 {report: contended, last: two, prepare: func(b *testbed) { b.IsConsumer = false }},
		"a shutdown":                 {report: contended, last: two, prepare: func(b *testbed) { b.Stop() }},
		"large events fill the room": {report: contended, last: two, prepare: leaseLargeEvent},
	} {
		withConsumer(t, GroupConfig{Ordering: test.ordering}, func(b *testbed) {
			b.notePace(test.report)
			if test.prepare != nil {
				test.prepare(b)
			}
			if got := b.SettleDelay(test.last); got != test.want {
				b.t.Errorf("%s: it lingers for %v, want %v", name, got, test.want)
			}
		})
	}
}

func fetchKeylessEvent(b *testbed) {
	b.Finisher = someFinisher{}
	b.group.report.IsCaughtUp = true
	b.prepareEvents(1)
	b.fetch(breaker.AsUsual)
}

func leaseLargeEvent(b *testbed) {
	b.leases.Add(b.t.Context(), []*lease.Lease{{Size: maxPrefetchBytes / 2}}, nil)
}

func TestTransactionsMakeTheSpacingLonger(t *testing.T) {
	t.Parallel()
	withConsumer(t, GroupConfig{Ordering: byKey}, func(b *testbed) {
		report := contended
		report.Ordering = byKey
		b.notePace(report)
		before := b.pace.LingerTime()
		b.Committed(&lease.Lease{})
		b.notePace(report)
		if after := b.pace.LingerTime(); after <= before {
			b.t.Errorf("four spacings were %v, and are now %v", before, after)
		}
	})
}

func TestKeylessEventsDoNotMakeTheSpacingLonger(t *testing.T) {
	t.Parallel()
	lingers := make(map[string]time.Duration)
	for _, ordering := range []string{"none", byKey} {
		withConsumer(t, GroupConfig{Ordering: ordering}, func(b *testbed) {
			b.group.latency = 60 * ms
			b.group.report = contended
			b.group.report.Ordering = ordering
			b.prepareEvents(1)
			b.fetch(breaker.AsUsual)
			lingers[ordering] = b.pace.LingerTime()
		})
	}
	if lingers[byKey] != lingers["none"] || lingers[byKey] == 0 {
		t.Errorf("four spacings are %v", lingers)
	}
}

// The store may round the end of a deferral up, and a fetch that comes early leaves the event to the next poll.
func TestDeferredEventIsFetchedAfterItsDelay(t *testing.T) {
	t.Parallel()
	withConsumer(t, GroupConfig{}, func(b *testbed) {
		decision := lease.Decision{Outcome: store.Release, Delay: time.Minute, IsDeferred: true}
		b.Settled(b.t.Context(), &lease.Settlement{Lease: &lease.Lease{}, Decision: decision})
		if wait := time.Until(b.retries.findNext(time.Now())).Round(time.Second); wait != 61*time.Second {
			b.t.Errorf("it fetches after %v", wait)
		}
	})
}

// Ten handlers begin 100 events of 10 ms within the prefetch time.
func TestSurplusIsReleased(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		after   time.Duration
		handled int
		want    int
	}{
		"handlers that may catch up":  {after: 300 * ms, handled: 300, want: 500},
		"handlers that have not":      {after: time.Second, handled: 1000, want: 110},
		"handlers that are all stuck": {after: 300 * ms, want: 10},
	} {
		withConsumer(t, GroupConfig{}, func(b *testbed) {
			b.measureHandlers()
			leases := b.giveLeases(500)
			b.demand.addWorking(10)
			b.pass(test.after)
			b.demand.noteHandled(test.handled)
			b.giveBackSurplus()
			if kept := countQueued(leases); kept < test.want-1 || kept > test.want {
				b.t.Errorf("with %s, it keeps %d events, want %d", name, kept, test.want)
			}
		})
	}
}
