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

// saveUntilEnd saves the run's outcome, and returns the status that the job has afterwards. It keeps trying for as
// long as the handler's context lasts, because giving up would run the job again.
//
// A database can refuse a result in many ways, some of which look like an outage. The result is to blame if its save
// keeps failing although other writes to the same row succeed.
func (r *run) saveUntilEnd(ctx context.Context, o *jobtable.Outcome) (Status, error) {
	const maxRefusals = 3
	defer pauseTimeout(r.delivery)()
	r.completeOutcome(o)
	if ctx.Err() == nil && r.saveWithOthers(ctx, o) {
		return Status(o.Status), nil
	}

	saving, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(saveGrace, cancel) })
	defer stop()
	refusals := 0
	isWritable := false
	for failures := 1; ; failures++ {
		saved, err := r.editRow(saving, func(row *jobtable.Row) bool { return row.End(o) })
		if err == nil || errors.Is(err, errTakenOver) || saving.Err() != nil {
			return saved, err
		}
		if isWritable {
			refusals++
		}
		isWritable = false
		if refusals == maxRefusals && hasResult(o) {
			r.dropResult(saving, o, err)
			continue
		}
		r.class.warn(saving, "cannot save a job; trying again", err)
		timing.WaitUnlessEnded(saveBackoff.Delay(failures), saving.Done())
		if hasResult(o) {
			_, err = r.editRow(saving, func(row *jobtable.Row) bool { return row.Version == o.Version })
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
	isSwapped, _ := r.class.table.TrySwap(ctx, r.row, &row) // the caller tries again on its own
	return isSwapped
}

// editRow returns the job's status afterwards, or errTakenOver if the job depends on another run.
func (r *run) editRow(ctx context.Context, edit jobtable.Edit) (Status, error) {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	row, _, err := r.class.table.EditLocked(ctx, r.row.StreamID, r.row.ID, edit)
	switch {
	case err != nil:
		return "", err
	case row == nil, row.Version != r.row.Version && !isOver(row):
		return "", errTakenOver
	}
	return Status(row.Status), nil
}

func (r *run) dropResult(ctx context.Context, o *jobtable.Outcome, refusal error) {
	r.class.warn(ctx, "the database has refused a job's result, so the job ends without it", refusal)
	o.Result = new(string)
	if o.Failure != "" {
		o.Failure += "; "
	}
	o.Failure += "the database has refused the result: " + refusal.Error()
}

// completeIn saves a success in the handler's transaction.
func (r *run) completeIn(ctx context.Context, tx jobtable.Tx) (err error) {
	o := &jobtable.Outcome{Status: jobtable.Succeeded}
	r.completeOutcome(o)
	end := func() error { return r.endIn(ctx, tx, o) }
	if hasResult(o) || o.Progress != nil {
		err = r.class.table.WithSavepoint(ctx, tx, end)
	} else {
		err = end()
	}
	if o.Progress != nil && r.class.table.IsSerializationFailure(err) {
		return nil // the progress was saved after the transaction's snapshot, so the success is saved after the commit
	}
	if hasResult(o) && jobtable.IsRefusal(err) {
		r.dropResult(ctx, o, err)
		err = end()
	}
	if err == nil {
		r.hasCompleteTx.Store(true)
	}
	return err
}

func (r *run) endIn(ctx context.Context, tx jobtable.Tx, o *jobtable.Outcome) error {
	table := r.class.table
	row := *r.row
	row.End(o)
	isSwapped, _, err := table.SwapInTx(ctx, tx, r.row, &row)
	if err != nil || isSwapped {
		return err
	}
	_, isEdited, err := table.EditInTx(ctx, tx, row.StreamID, row.ID, func(row *jobtable.Row) bool { return row.End(o) })
	if err == nil && !isEdited {
		return errTakenOver
	}
	return err
}
