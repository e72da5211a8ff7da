package consumer

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/store"
)

// After 20 failures in a row, the circuit breaker defers events without the attempt that a drain owes them. When one of
// them succeeds, the breaker wakes the others, that is, makes them due.
//
// If bad events among them open the circuit again, the breaker's next wake-up may be minutes away. A drain would have
// ended by then, so it wakes the events that it owes itself.
//
// Each wake-up needs a new success of a deferred event or a probe. So wake-ups stop during an outage,
// and the drain still ends (TestDrainGetsPastManyFailures, TestDrainEndsWhileEverythingFails).

// drainWakeDelay is how long after such a success the drain leaves the waking to the breaker. It must be shorter than
// drainProbeTime (how long a drain waits during an incident), or the drain ends first.
const drainWakeDelay = 3 * time.Second

// deferredEvents has the events of the backlog that the circuit breaker has deferred without a call of the handler. Drain.mu guards it.
type deferredEvents struct {
	places map[store.Place]bool
	wakeAt time.Time // zero if no deferred event or probe has succeeded since the last wake-up
}

func (e *deferredEvents) add(p store.Place) {
	if e.places == nil {
		e.places = make(map[store.Place]bool)
	}
	e.places[p] = true
}

// noteDecision records what was decided about an event of the backlog, and plans a wake-up if a deferred event or a probe has succeeded.
func (e *deferredEvents) noteDecision(l *lease.Lease, decision *lease.Decision) {
	if decision.IsDeferred && !l.HasBegun() {
		e.add(l.Place())
		return
	}
	delete(e.places, l.Place())
	wasStopped := l.Token.WasHeld || l.IsProbe() // WasHeld: it was deferred
	if wasStopped && decision.Outcome == store.Acknowledge {
		e.wakeAt = time.Now().Add(drainWakeDelay)
	}
}

// wakeIfDue wakes the deferred events once wakeAt has come, and reports whether there were any. Before that, it shortens next, the fetch loop's
// coming wait, to end by wakeAt. Next may be nil.
func (d *Drain) wakeIfDue(ctx context.Context, next *waitFor) bool {
	places := d.takeDeferredIfDue(next)
	for chunk := range slices.Chunk(places, store.MaxBatch) {
		ranges := make(map[int][]store.Range)
		for _, p := range chunk {
			ranges[p.Partition] = store.ExtendRanges(ranges[p.Partition], p.Sequence)
		}
		if err := d.owner.wakeDeferred(ctx, ranges); errkind.IsTemporary(err) { // after another error, the events wait for their own time
			d.wakeLater(places)
			break
		}
	}
	return len(places) > 0
}

// wakeLater plans another wake-up after a failed one. It does no harm to wake an event twice.
func (d *Drain) wakeLater(places []store.Place) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range places {
		d.deferred.add(p)
	}
	d.deferred.wakeAt = time.Now().Add(drainWakeDelay)
}

// takeDeferredIfDue returns the events to wake, in the order of the log. The drain must not end before their attempts.
func (d *Drain) takeDeferredIfDue(next *waitFor) []store.Place {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.deferred.places) == 0 || d.deferred.wakeAt.IsZero() {
		return nil
	}
	if time.Now().Before(d.deferred.wakeAt) {
		if next != nil {
			next.endBy(d.deferred.wakeAt)
		}
		return nil
	}
	places := slices.SortedFunc(maps.Keys(d.deferred.places), func(a, b store.Place) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Sequence, b.Sequence))
	})
	d.deferred = deferredEvents{}
	d.expectWork()
	return places
}
