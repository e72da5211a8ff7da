package jobs

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/match"
)

// After a retry, a redrive, a replay or a seek, the counts in a last job's event are out of date, and members may be
// unfinished again. Every delivery of a last job therefore counts them. If it is too early, the job goes back to Waiting
// and its event is acknowledged, because a delayed event could block a member in an ordered group. The workers have the
// event redelivered when the batch has finished (batch_publish.go).

var errUnsettled = errors.New("a failed member of the batch may run again")

// awaitMembers returns errSkipped if the delivery is of a last job that has to wait, and otherwise gives it the current counts.
func (r *run) awaitMembers(ctx context.Context) error {
	if r.delivery.Metadata[succeededEntry] == "" {
		return nil
	}
	defer r.lease.BeginQueueing()() // the table's statements don't count towards a timeout
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	last, err := r.findLastJob(ctx)
	if err != nil || last == nil || isOver(last) || last.IsCancelRequested || last.IsErased {
		return err
	}
	stored := rheo.Event(last.Event(1))
	batch := BatchOf(stored)
	isNextStep := r.delivery.Progress != "" && last.Attempt > 0 && !last.IsFinished() // which would lose its checkpoint by waiting
	if !isNextStep {
		batch, err = r.recount(ctx, last, batch)
	}
	if err == nil && batch != BatchOf(stored) {
		err = r.table.SaveMetadata(ctx, last, WithBatch(stored, batch).Metadata)
	}
	counted := *r.delivery
	counted.Event = WithBatch(counted.Event, batch)
	r.delivery = &counted
	return err
}

// findLastJob returns nil if the job's row has been removed.
func (r *run) findLastJob(ctx context.Context) (last *jobtable.Row, err error) {
	owner, err := r.findOwner(ctx)
	if err != nil {
		return nil, err
	}
	rows, err := r.table.FindRows(ctx, owner, r.group.Name(), []*match.Event{r.event})
	if err == nil {
		rows, err = jobtable.Reread(ctx, rows, jobtable.WithArgs)
	}
	if len(rows) > 0 {
		last = rows[0]
	}
	return last, err
}

// recount returns the stored counts if some members have been removed.
func (r *run) recount(ctx context.Context, last *jobtable.Row, stored Batch) (Batch, error) {
	batch, err := countMembers(ctx, r.stream.Client(), last, time.Now().Add(settleTime))
	if err == nil && batch.Unfinished > 0 {
		batch, err = r.waitAgain(ctx, last)
	}
	if batch.countFinished() < stored.countFinished() {
		return stored, err
	}
	return batch, err
}

// waitAgain marks the job as waiting. It then counts once more, because a member that has just finished found no waiting
// job to start, and returns nil if the job may run after all.
func (r *run) waitAgain(ctx context.Context, last *jobtable.Row) (batch Batch, err error) {
	if err := r.checkLease(ctx); err != nil {
		return batch, err
	}
	old := *last
	last.WaitForBatch(r.event)
	isSwapped, _, err := r.table.Swap(ctx, &old, last)
	if err != nil || !isSwapped {
		return batch, cmp.Or(err, errTakenOver)
	}
	batch, err = countRows(ctx, last)
	if err != nil || batch.Unfinished > 0 {
		return batch, cmp.Or(err, errSkipped)
	}
	batch, err = countMembers(ctx, r.stream.Client(), last, time.Time{})
	switch {
	case err != nil || batch.Unfinished == 0:
		return batch, err
	case r.companion == nil: // nobody would notice the dead letter
		return batch, errUnsettled
	}
	return batch, errSkipped
}
