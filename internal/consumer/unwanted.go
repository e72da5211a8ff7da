package consumer

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
)

// A canary adds refunds to the filter of a group. The store then also leases refunds to the old version, whose handler
// would bill them as orders. An event is unwanted unless one of these selects it:
//
//   - the program's own filter. A program without one wants all events.
//   - the stored filter, if an operator has set it, or nobody knows who has.
//
// The fetch loop refuses an unwanted event without calling the handler, and refusal.go in package rheo decides what
// becomes of it. A refusal says nothing about the services behind the handler, so neither the circuit breaker nor the
// limiter sees the event.

// refuseUnwanted returns the batches of a fetch without the unwanted events, and without those that must follow one.
func (r *Run) refuseUnwanted(ctx context.Context, batches [][]*lease.Lease) (wanted [][]*lease.Lease) {
	foreign := r.Group.FindForeign(batches)
	if len(foreign) == 0 {
		return batches
	}
	unwanted, err := r.findUnwanted(ctx, foreign)
	for _, batch := range batches {
		first := slices.IndexFunc(batch, func(l *lease.Lease) bool { return unwanted[l] })
		switch {
		case first < 0:
			wanted = append(wanted, batch)
		case first > 0: // it is not its turn yet
			wanted = append(wanted, slices.Clip(batch[:first]))
			r.leases.ReleaseUnstarted(batch[first:])
		case err != nil: // an operator may have asked for it, so it must not lose an attempt
			r.leases.ReleaseLater(batch[0], time.Second)
			r.leases.ReleaseUnstarted(batch[1:])
		default:
			r.refuseEvent(ctx, batch[0])
			r.leases.ReleaseUnstarted(batch[1:])
		}
	}
	return wanted
}

// findUnwanted returns those of the foreign events that no operator has asked for. If it returns an error, too, it has
// judged by an outdated filter.
func (r *Run) findUnwanted(ctx context.Context, foreign []*lease.Lease) (unwanted map[*lease.Lease]bool, err error) {
	stored := r.config.Load().Filter
	showsNewFilter := func(l *lease.Lease) bool { return !r.Group.Selects(stored.Where, l) }
	if slices.ContainsFunc(foreign, showsNewFilter) {
		err = r.refreshFilter(ctx)
		stored = r.config.Load().Filter
	}
	unwanted = make(map[*lease.Lease]bool, len(foreign))
	for _, l := range foreign {
		unwanted[l] = stored.IsOfProgram || !r.Group.Selects(stored.Where, l)
	}
	return unwanted, err
}

// refuseEvent settles an unwanted event. Like the result of a handler, the refusal shows in the heartbeat and in the
// result of a drain.
func (r *Run) refuseEvent(ctx context.Context, l *lease.Lease) {
	if !l.BeginWork(nil) || !l.DecideOutcome() { // it was lost or given back meanwhile
		return
	}
	l.BlockLater()
	decision := decisionFor(r.Group.Refuse(ctx, l), l, r.config.Load())
	if !decision.IsHandover {
		r.report.warnOfUnwanted(ctx, l)
	}
	refusal := []lease.Settlement{{Lease: l, Decision: decision}}
	// This repeats Run.submit without the breaker and the limiter.
	r.Activity.NoteResults(refusal)
	r.failures.noteResults(refusal)
	r.drain.noteFailures(refusal)
	r.drain.noteDecisions(refusal)
	r.leases.Submit(refusal...)
}
