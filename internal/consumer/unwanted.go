package consumer

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// Suppose that a canary adds refunds to a group's filter. The store then also leases refunds to the old version, whose
// handler would bill them as orders. To prevent that, an event is unwanted unless it matches one of these:
//
//   - The program's own filter. A program without one wants all events.
//   - The stored filter, if an operator set it or its author is unknown.
//
// The fetch loop refuses an unwanted event without calling the handler, and rheo's consumer_refusal.go decides its outcome. A
// refusal says nothing about the services behind the handler, so neither the circuit breaker nor the limiter sees it.
//
// A store applies a new filter only to events that the group has not reached. If the stored filter excludes an unwanted
// event too, somebody has narrowed that filter, so once no process wants the event, the loop skips it to unblock its key.

// BlocksUntilRejected reports whether later events wait for a refused one until it is a dead letter. It never becomes
// one in a group that retries forever, as every group with StrictOrder does.
func (r *Run) BlocksUntilRejected(l *lease.Lease) bool {
	config := r.config.Load()
	blocksLater := config.Ordering == byPartition || config.Ordering == byKey && l.Key != ""
	return blocksLater && r.MaxAttempts() > 0
}

// IsSelected reports whether the stored filter selects the event.
func (r *Run) IsSelected(l *lease.Lease) bool {
	return r.Group.Selects(r.config.Load().Filter.Where, l)
}

// FilterChangedAt returns when the group's filter last changed, or zero if that is unknown.
func (r *Run) FilterChangedAt() time.Time { return r.config.Load().Filter.ChangedAt }

// refuseUnwanted removes unwanted events from the batches, along with the events ordered behind them.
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
		case first > 0: // the events before the unwanted one must be handled first
			wanted = append(wanted, slices.Clip(batch[:first]))
			r.leases.ReleaseUnstarted(batch[first:])
		case err != nil: // an operator may have asked for this event, so don't use up an attempt
			r.leases.ReleaseLater(batch[0], time.Second)
			r.leases.ReleaseUnstarted(batch[1:])
		default:
			r.settleUnwanted(ctx, batch[0])
			r.leases.ReleaseUnstarted(batch[1:])
		}
	}
	return wanted
}

// findUnwanted returns the foreign events that no operator has asked for. If it also returns an error, the result is
// based on an outdated filter.
func (r *Run) findUnwanted(ctx context.Context, foreign []*lease.Lease) (unwanted map[*lease.Lease]bool, err error) {
	const maxFilterAge = 2 * time.Second
	stored := r.config.Load().Filter
	showsNewFilter := func(l *lease.Lease) bool { return !r.Group.Selects(stored.Where, l) }
	if slices.ContainsFunc(foreign, showsNewFilter) || time.Since(r.filterReadAt) > maxFilterAge {
		err = r.refreshFilter(ctx)
		stored = r.config.Load().Filter
	}
	unwanted = make(map[*lease.Lease]bool, len(foreign))
	for _, l := range foreign {
		unwanted[l] = stored.IsOfProgram || !r.Group.Selects(stored.Where, l)
	}
	return unwanted, err
}

// settleUnwanted skips or refuses an unwanted event. Like a handler's result, a refusal counts in the heartbeat and in
// a drain's result.
func (r *Run) settleUnwanted(ctx context.Context, l *lease.Lease) {
	if !l.BeginWork(nil) || !l.DecideOutcome() { // lost or released in the meantime
		return
	}
	decision := decisionFor(r.Group.Refuse(ctx, l), l, r.config.Load())
	if decision.Outcome == store.Reject || decision.Outcome == store.Retry && l.IsOutOfAttempts(r.MaxAttempts()) {
		_ = r.refreshFilter(ctx) // the type may just have been removed; if we can't tell, the refusal stands
	}
	if !decision.IsHandover && !r.IsSelected(l) {
		r.report.warnOfSkipped(ctx, l)
		r.skipEvent(l)
		return
	}
	l.BlockLater()
	if !decision.IsHandover {
		r.report.warnOfUnwanted(ctx, l)
	}
	refusal := []lease.Settlement{{Lease: l, Decision: decision}}
	// This is Run.submit without the breaker and the limiter.
	r.Activity.NoteResults(refusal)
	r.failures.noteResults(refusal)
	r.drain.noteFailures(refusal)
	r.drain.noteDecisions(refusal)
	r.leases.Submit(refusal...)
}

// skipEvent acknowledges an event whose outcome the caller has claimed the right to decide.
func (r *Run) skipEvent(l *lease.Lease) {
	skip := []lease.Settlement{{Lease: l, Decision: lease.Decision{Outcome: store.Acknowledge}}}
	r.drain.noteDecisions(skip)
	r.leases.Submit(skip...)
}
