package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/timing"
)

const (
	maxCallTime = jobtable.MaxCallTime
	// saveGrace is how long a run keeps trying to save after a shutdown, a timeout or the loss of its lease.
	saveGrace = 5 * time.Second
)

var saveBackoff = timing.Backoff{Min: 20 * time.Millisecond, Max: 500 * time.Millisecond}

// completeOutcome adds what the run knows.
func (r *run) completeOutcome(o *jobtable.Outcome) {
	o.Version = r.row.Version
	o.Duration = time.Since(r.began)
	o.Result = r.result.Load()
	o.Progress = r.progress.Load()
}

// saving is the status that a job has after a save, or else the error.
type saving struct {
	status Status
	err    error
}

// save keeps trying for as long as the delivery's context lasts, because giving up would run the job again.
//
// A database can refuse a result in many ways, some of which look like an outage. The result is to blame if its save
// keeps failing although other writes to the same row succeed.
func (r *run) save(o *jobtable.Outcome) saving {
	const maxRefusals = 3
	defer r.lease.BeginQueueing()() // the table's statements don't count towards a timeout
	r.completeOutcome(o)
	if r.ctx.Err() == nil && r.saveWithOthers(r.ctx, o) {
		return saving{status: Status(o.Status)}
	}

	ctx, cancel := context.WithCancel(context.WithoutCancel(r.ctx))
	defer cancel()
	stop := context.AfterFunc(r.ctx, func() { time.AfterFunc(saveGrace, cancel) })
	defer stop()
	refusals := 0
	isWritable := false
	for failures := 1; ; failures++ {
		status, err := r.editRow(ctx, func(row *jobtable.Row) bool { return row.End(o) })
		if err == nil || errors.Is(err, errTakenOver) || ctx.Err() != nil {
			return saving{status: status, err: err}
		}
		if isWritable {
			refusals++
		}
		isWritable = false
		if refusals == maxRefusals && hasResult(o) {
			r.dropResult(ctx, o, err)
			continue
		}
		r.warn(ctx, "cannot save a job; trying again", err)
		timing.WaitUnlessEnded(saveBackoff.Delay(failures), ctx.Done())
		if hasResult(o) {
			_, err = r.editRow(ctx, func(row *jobtable.Row) bool { return row.Version == o.Version })
			isWritable = err == nil
		}
	}
}

func hasResult(o *jobtable.Outcome) bool { return o.Result != nil && *o.Result != "" }

// saveWithOthers reports whether the outcome is known to be saved, which it is unless something has happened to the row.
func (r *run) saveWithOthers(ctx context.Context, o *jobtable.Outcome) bool {
	row := *r.row
	if row.IsCancelRequested || !row.End(o) {
		return false
	}
	isSwapped, _ := r.table.TrySwap(ctx, r.row, &row) // the caller tries again on its own
	return isSwapped
}

// editRow returns the job's status afterwards, or errTakenOver if the job depends on another run.
func (r *run) editRow(ctx context.Context, edit jobtable.Edit) (Status, error) {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	row, _, err := r.table.EditLocked(ctx, r.row.StreamID, r.row.ID, edit)
	switch {
	case err != nil:
		return "", err
	case row == nil, row.Version != r.row.Version && !isOver(row):
		return "", errTakenOver
	}
	return Status(row.Status), nil
}

func (r *run) dropResult(ctx context.Context, o *jobtable.Outcome, refusal error) {
	r.warn(ctx, "the database has refused a job's result, so the job ends without it", refusal)
	o.Result = new(string)
	if o.Failure != "" {
		o.Failure += "; "
	}
	o.Failure += "the database has refused the result: " + refusal.Error()
}
