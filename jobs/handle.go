package jobs

import (
	"context"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/internal/storehook"
)

// Handle is like jobType.Handle(work).With(policy), which is all that [Table.Run] needs, but also keeps the rows of two
// more kinds of delivery:
//
//   - Events that were appended or scheduled to a table from [New], whose group may have ordinary events too.
//   - The table's jobs in a consumer that you have made with [rheo.NewConsumer].
//
// Any queue can run the handler, whichever table you pass. In other consumers, a delivery from another stream or group has
// no row. That lets you test the handler with rheotest.Handle and rheotest.HandleIn, for which the table may be nil.
//
// Unlike With, Handle doesn't call the policy's OnLastFailure for a job whose payload can't be decoded.
func Handle[X, T any](
	t *Table[X], jobType *rheo.Type[T], work func(context.Context, *rheo.Delivery, T) error, policy rheo.Policy,
) rheo.TypeHandler {
	if notify := policy.OnLastFailure; notify != nil {
		policy.OnLastFailure = func(ctx context.Context, d *rheo.Delivery, failure error) error {
			if _, err := jobType.Decode(d.Event); err == nil {
				return notify(ctx, d, failure)
			}
			return nil
		}
	}
	q := new(queue)
	if t != nil {
		q = t.queue
	}
	return rheohook.Jobs.WithRecorder(jobType.Handle(work).With(policy), q.findRecorder)
}

// findRecorder returns nil unless the delivery is from one of the queue's groups.
func (q *queue) findRecorder(d *rheo.Delivery) storehook.Recorder[rheo.Delivery] {
	c := q.find(d.Stream)
	if c == nil || d.Group != c.group.Name() {
		return nil
	}
	return foreignRecorder{queue: q, class: c}
}

// foreignRecorder keeps the rows in a consumer that the queue hasn't made.
type foreignRecorder struct {
	queue *queue
	class *class
}

// Record also starts the last job of a batch that has finished, because nobody else would.
func (f foreignRecorder) Record(ctx context.Context, d *rheo.Delivery, work handlerWork) error {
	batchID := d.Metadata[batchEntry]
	result := f.class.newRun(d, nil).record(ctx, work)
	if batchID == "" {
		return result
	}
	if _, err := f.queue.publishReadyOnce(ctx, batchID); err != nil {
		f.class.warn(ctx, "cannot start the last job of a batch; run the queue with Table.Run, which tries again", err)
	}
	return result
}
