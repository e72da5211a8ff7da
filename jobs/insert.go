package jobs

import (
	"context"
	"crypto/rand"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/dberr"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/store"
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
	// Inside a handler's transaction, the caller would wait for its own lock, which only the transactor explains.
	if t.queue.db.dialect == sqlite && len(lease.ListOpenTxs(ctx)) == 0 {
		id, isNew, err = t.queue.insertOnSQLite(ctx, event, delay)
		return id, isNew && err == nil, explainError(insertAction, err, rheo.ErrUnavailable)
	}
	isCommitting := false
	err = retryContention(ctx, func() error {
		return t.txs.Run(ctx, func(tx X) (err error) {
			id, isNew, err = t.queue.insert(ctx, t.txs.Tx(tx), event, delay)
			isCommitting = err == nil
			return err
		})
	})
	if err != nil && isCommitting && (ctx.Err() != nil || dberr.IsDisconnected(err)) {
		err = fmt.Errorf("%w: %w", rheo.ErrAmbiguous, err)
	}
	return id, isNew && err == nil, explainError(insertAction, err, rheo.ErrUnavailable)
}

// InsertTx is like [Table.Insert], but runs in your transaction, so the job exists if and only if that commits. A
// duplicate leaves the transaction usable at every isolation level.
//
// A unique job locks its key until you commit, so a transaction that inserts its twin has to wait. As with any rows,
// insert several unique jobs in a fixed order, or two such transactions can deadlock. On MySQL, the transactions that
// are waiting for a new key can also deadlock if yours rolls back, as with any unique index, so retry them.
func (t *Table[X]) InsertTx(ctx context.Context, tx X, event rheo.Event, delay time.Duration) (id string, isNew bool, err error) {
	id, isNew, err = t.queue.insert(ctx, t.txs.Tx(tx), event, delay)
	return id, isNew, explainError(insertAction, err, rheo.ErrUnavailable)
}

func (q *queue) insert(ctx context.Context, tx rheo.Tx, event rheo.Event, delay time.Duration) (id string, isNew bool, err error) {
	inTx, _, err := openTx(tx)
	if err != nil {
		return "", false, err
	}
	return q.insertIn(ctx, session{q.db, inTx}, tx, event, delay)
}

// insertIn needs the same transaction in two forms: s for the row, and tx for the event.
func (q *queue) insertIn(ctx context.Context, s session, tx rheo.Tx, event rheo.Event, delay time.Duration) (id string, isNew bool, err error) {
	if event.ID != "" {
		return "", false, errkind.Invalidf("event", "has the ID %q, but Insert chooses its own; "+
			"to run a job once for each ID, pass the event to the stream's Append or Schedule", event.ID)
	}
	now := time.Now()
	event.ID = q.newEventID(now)
	checked := event // a scheduled event must keep its zero timestamp
	if err := rheohook.Jobs.PrepareEvent(q.stream, &checked); err != nil {
		return "", false, err
	}
	r := q.newRecord(q.jobID(event.ID), &checked, now.Add(max(delay, 0)))
	id, err = s.insertForUser(ctx, r)
	if err != nil || id != r.ID {
		return id, false, err
	}
	if delay > 0 {
		err = q.stream.ScheduleTx(ctx, tx, rheo.ScheduledEvent{Event: event, At: r.RunAt})
	} else {
		err = q.stream.AppendTx(ctx, tx, event)
	}
	if err != nil {
		// The user may still commit. If this fails too, the transaction can't.
		_, _ = s.exec(ctx, "remove", id)
		return "", false, err
	}
	return id, true, nil
}

// newEventID returns an ID that is also the job's, unless the stream's name is too long for that. It starts with the
// time, so that new rows lie together in the table's indexes.
func (q *queue) newEventID(now time.Time) string {
	id := fmt.Sprintf("%013x%s", now.UnixMicro(), rand.Text()[:13])
	if len(q.jobID(id)) > store.MaxNameBytes {
		return id
	}
	return q.jobID(id)
}

var insertedID = regexp.MustCompile(`^[0-9a-f]{13}[A-Z2-7]{13}$`)

// isInserted reports whether an event's ID comes from newEventID.
func (q *queue) isInserted(eventID string) bool {
	return insertedID.MatchString(strings.TrimPrefix(eventID, q.stream.Name()+"/"))
}
