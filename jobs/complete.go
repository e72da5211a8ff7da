package jobs

import (
	"context"

	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// CompleteTx marks the job whose handler has ctx as succeeded, if tx commits. Call it in a transaction that you
// acknowledge yourself with [rheo.AckTx], so that the row commits together with the acknowledgement. Otherwise a crash just
// after the commit loses the job's result. [rheo.InTx] does this for you, and calling it there or outside a job does no harm.
//
// If another run has taken over the job, CompleteTx returns [rheo.ErrStaleLease]. Return that error to roll back.
func (t *Table[X]) CompleteTx(ctx context.Context, tx X) error {
	r, isInJob := ctx.Value(runKey{}).(*run)
	if !isInJob {
		return nil
	}
	bound, err := rheohook.Jobs.BindTx(r.stream.Client(), ctx, t.txs.Tx(tx))
	if err == nil {
		err = r.completeIn(ctx, bound)
	}
	return wrapError(completeAction, err)
}

const completeAction = "complete a job"

// CompleteAfter implements [storehook.JobRun].
func (r *run) CompleteAfter(ctx context.Context, tx jobtable.Tx, work func() error) error {
	r.isCompletedInTx.Store(false) // an earlier transaction may have rolled back
	if err := work(); err != nil || r.isCompletedInTx.Load() {
		return err
	}
	return wrapError(completeAction, r.completeIn(ctx, tx))
}

// completeIn saves a success in the handler's transaction.
func (r *run) completeIn(ctx context.Context, tx jobtable.Tx) (err error) {
	o := &jobtable.Outcome{Status: jobtable.Succeeded}
	r.completeOutcome(o)
	end := func() error { return r.endIn(ctx, tx, o) }
	if hasResult(o) || o.Progress != nil {
		err = r.table.WithSavepoint(ctx, tx, end)
	} else {
		err = end()
	}
	if o.Progress != nil && r.table.IsSerializationFailure(err) {
		return nil // the progress was saved after the transaction's snapshot, so the success is saved after the commit
	}
	if hasResult(o) && jobtable.IsRefusal(err) {
		r.dropResult(ctx, o, err)
		err = end()
	}
	if err == nil {
		r.isCompletedInTx.Store(true)
	}
	return err
}

func (r *run) endIn(ctx context.Context, tx jobtable.Tx, o *jobtable.Outcome) error {
	row := *r.row
	row.End(o)
	isSwapped, err := r.table.CompleteInTx(ctx, tx, r.row, &row)
	if err != nil || isSwapped {
		return err
	}
	_, isEdited, err := r.table.EditInTx(ctx, tx, row.StreamID, row.ID, func(row *jobtable.Row) bool { return row.End(o) })
	if err == nil && !isEdited {
		return errTakenOver
	}
	return err
}
