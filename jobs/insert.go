package jobs

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/internal/rheohook"
)

const insertAction = "insert a job"

// Insert adds a job that runs after delay, and returns its ID. If the event is [Unique] and its twin is unfinished,
// Insert adds nothing, and returns the twin's ID with isNew set to false.
//
// Insert chooses the ID, and returns [rheo.ErrInvalid] for an event that has one. To run a job once for each ID, append
// or schedule its event instead; the job then gets its row when it is first delivered.
//
// If the error is [rheo.ErrAmbiguous], the job may have been inserted. Pass the ID to [Table.Get] to find out.
func (t *Table[X]) Insert(ctx context.Context, event rheo.Event, delay time.Duration) (id string, isNew bool, err error) {
	q := t.queue
	request, err := q.prepareInsert(&event, delay)
	if err != nil {
		return "", false, wrapError(insertAction, err)
	}
	var inserted string
	err = q.pool.RunTx(ctx, func(ctx context.Context, tx jobtable.Tx) (err error) {
		inserted, err = q.insert(ctx, tx, request)
		return err
	})
	if errors.Is(err, rheo.ErrAmbiguous) {
		return request.id, false, wrapError(insertAction, err)
	}
	if err != nil {
		return "", false, wrapError(insertAction, err)
	}
	return inserted, inserted == request.id, nil
}

// InsertTx is like [Table.Insert], but runs in your transaction, so the job exists if and only if that commits. A
// duplicate leaves the transaction usable at every isolation level.
//
// A unique job locks its key until you commit, so a transaction that inserts its twin has to wait. As with any rows,
// insert several unique jobs in a fixed order, or two such transactions can deadlock. On MySQL, a unique job briefly uses
// a second connection of the store's pool. If the pool has none to spare, the job is still inserted correctly, but your
// transaction can then also deadlock with a running twin, or after another's rollback.
func (t *Table[X]) InsertTx(ctx context.Context, tx X, event rheo.Event, delay time.Duration) (id string, isNew bool, err error) {
	q := t.queue
	bound, err := rheohook.Jobs.BindTx(q.stream.Client(), ctx, t.txs.Tx(tx))
	if err != nil {
		return "", false, wrapError(insertAction, err)
	}
	request, err := q.prepareInsert(&event, delay)
	if err != nil {
		return "", false, wrapError(insertAction, err)
	}
	id, err = q.insert(ctx, bound, request)
	return id, id == request.id, wrapError(insertAction, err)
}

// insertRequest is a job that has been validated.
type insertRequest struct {
	id        string
	event     rheo.Event
	runAt     time.Time
	isDelayed bool
	hasTime   bool // the user has set the event's timestamp
}

func (q *queue) prepareInsert(event *rheo.Event, delay time.Duration) (*insertRequest, error) {
	if event.ID != "" {
		return nil, errkind.Invalidf("event", "has the ID %q, but Insert chooses its own; "+
			"to run a job once for each ID, pass the event to the stream's Append or Schedule", event.ID)
	}
	now := time.Now()
	r := &insertRequest{event: *event, runAt: now.Add(max(delay, 0)), isDelayed: delay > 0, hasTime: !event.Timestamp.IsZero()}
	r.event.ID = jobtable.NewEventID(q.stream.Name(), now)
	r.id = jobtable.JobID(q.stream.Name(), r.event.ID)
	if !r.hasTime {
		r.event.Timestamp = now
	}
	return r, rheohook.Jobs.PrepareEvent(q.stream, &r.event)
}

// insert returns the ID of the new job or of its twin.
func (q *queue) insert(ctx context.Context, tx jobtable.Tx, r *insertRequest) (id string, err error) {
	event := r.event
	if r.isDelayed && !r.hasTime {
		event.Timestamp = r.runAt
	}
	addRow := func(stream *jobtable.Stream) (string, error) {
		return q.table.Insert(ctx, tx, q.table.NewRow(stream, q.group.Name(), r.id, (*match.Event)(&event), r.runAt))
	}
	id, err = addRow(q.known.Load())
	if errors.Is(err, jobtable.ErrStreamChanged) {
		var stream *jobtable.Stream
		stream, err = q.followRecreation(ctx, tx)
		if err == nil {
			id, err = addRow(stream)
		}
	}
	if err != nil || id != r.id {
		return id, err
	}
	if r.isDelayed && !r.hasTime {
		event.Timestamp = time.Time{} // the time of the append
	}
	if err := publish(ctx, tx, q.stream, &event, r.isDelayed, r.runAt); err != nil {
		_ = q.table.Remove(ctx, tx, id) // the user may still commit; if this fails too, the transaction can't
		return "", err
	}
	return id, nil
}

func publish(ctx context.Context, tx jobtable.Tx, stream *rheo.Stream, event *rheo.Event, isDelayed bool, at time.Time) error {
	if isDelayed {
		return stream.ScheduleTx(ctx, tx.(rheo.Tx), rheo.ScheduledEvent{Event: *event, At: at})
	}
	return stream.AppendTx(ctx, tx.(rheo.Tx), *event)
}

// followRecreation returns the stream that now has the queue's name, to which an append would go as well.
func (q *queue) followRecreation(ctx context.Context, tx jobtable.Tx) (*jobtable.Stream, error) {
	stream, err := tx.FindStream(ctx, q.stream.Name())
	if err != nil {
		return nil, err
	}
	if !slices.Contains(stream.Queues, q.asRecorded()) { // don't remember the stream, because tx may roll back
		return stream, tx.RecordQueue(ctx, stream.Name, q.asRecorded())
	}
	q.known.Store(stream)
	return stream, nil
}
