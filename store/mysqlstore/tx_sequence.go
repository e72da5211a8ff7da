package mysqlstore

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// pendingMove moves the events that committed transactions have appended to one stream. Its mover makes one step at a time.
type pendingMove struct {
	store  *mysqlStore
	stream *stream
	// limit is the number of events that the next step looks at. The server reads a payload to tell its size, so there are few while they are
	// large.
	limit int
}

func (m *mysqlStore) newMover(s *stream) *storekit.Mover {
	move := &pendingMove{store: m, stream: s, limit: 128}
	return storekit.NewMover(&m.life, m.watcher.hubs.Stream(s.name), move.step)
}

var errPending = errors.New("the stream may have pending events")

// lookForPending asks whether the stream has pending events, and returns a function that waits for the answer: nil or errPending. Call it at least
// once. The question has a connection before lookForPending returns, so you can wait for the answer while you hold another one.
//
// So an append need not wait for the answer before it writes. Its own statements cannot ask, because they would wait for open transactions.
func (m *mysqlStore) lookForPending(ctx context.Context, s *stream) func() error {
	conn, err := m.db.Conn(ctx)
	if err != nil {
		return func() error { return errPending } // the mover gets the error, too
	}
	answer := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second) // the caller may hold locks
		defer cancel()
		var found []int64
		err := m.useConn(ctx, conn, "", func(q *session) (err error) {
			found, err = queryRows(ctx, q, scanNumber, "newest-pending", s.id)
			return err
		})
		if err != nil || len(found) > 0 {
			err = errPending
		}
		answer <- err
	}()
	return sync.OnceValue(func() error { return <-answer })
}

// pendingBatch is the oldest pending events of a stream.
type pendingBatch struct {
	arrivals   []int64 // ascending
	partitions []int   // ascending
	newest     int64   // see [storekit.Moved]
}

// step is a [storekit.MoveStep]. It is safe to repeat, so an interrupted call counts as reading.
func (p *pendingMove) step(ctx context.Context, wait bool) (storekit.Moved, error) {
	m, s := p.store, p.stream
	batch, err := p.chooseBatch(ctx)
	if err != nil || len(batch.arrivals) == 0 {
		return storekit.Moved{}, err
	}
	var dropped []*rheo.Event
	err = m.runTransaction(ctx, readCommitted, func(q *session) (err error) {
		dropped, err = s.moveBatch(ctx, q, batch, wait)
		return err
	})
	switch {
	case errors.Is(err, storekit.ErrNoStream): // it was deleted, or the step has skipped a locked partition
		return storekit.Moved{IsBusy: !wait}, nil
	case errors.Is(err, rheo.ErrAmbiguous):
		return storekit.Moved{}, storeError(ctx, errors.New(err.Error()), reading) // only the text, because the cause would still be ErrAmbiguous
	case err != nil:
		return storekit.Moved{}, err
	}
	m.watcher.wakeStream(s.name)
	if report := m.reportDropped.Load(); report != nil {
		for _, e := range dropped {
			(*report)(ctx, store.DroppedEvent{Stream: s.name, Partition: e.Partition, ID: e.ID, Type: e.Type})
		}
	}
	return storekit.Moved{Last: batch.arrivals[len(batch.arrivals)-1], Newest: batch.newest}, nil
}

// chooseBatch locks nothing. If another process moves some of the events meanwhile, the others are still the next ones.
func (p *pendingMove) chooseBatch(ctx context.Context) (batch pendingBatch, err error) {
	type row struct {
		arrival          int64
		partition, bytes int
	}
	scan := func(rows *sql.Rows, r *row) error { return rows.Scan(&r.arrival, &r.partition, &r.bytes) }
	rows, err := queryRows(ctx, p.store.pool, scan, "oldest-pending", p.stream.id, p.limit)
	if err != nil || len(rows) == 0 {
		return batch, err
	}
	for i, bytes := 0, 0; i < len(rows) && bytes < storekit.MaxMovedBytes; i++ {
		batch.arrivals, batch.partitions = append(batch.arrivals, rows[i].arrival), append(batch.partitions, rows[i].partition)
		batch.newest, bytes = rows[i].arrival, bytes+rows[i].bytes
	}
	slices.Sort(batch.partitions)
	batch.partitions = slices.Compact(batch.partitions)
	if len(batch.arrivals) == len(rows) && len(rows) < p.limit {
		return batch, nil
	}
	p.limit = min(2*len(batch.arrivals), storekit.MaxMovedEvents)
	newest, err := queryRows(ctx, p.store.pool, scanNumber, "newest-pending", p.stream.id)
	batch.newest = slices.Max(append(newest, batch.newest))
	return batch, err
}

// moveBatch moves the events that are still pending. It drops events whose ID the log has, and returns those with another content.
func (s *stream) moveBatch(ctx context.Context, q *session, batch pendingBatch, wait bool) (dropped []*rheo.Event, err error) {
	lock := "lock-free-partitions"
	if wait {
		lock = "lock-partitions"
	}
	last, err := s.lockPartitions(ctx, q, lock, batch.partitions)
	if err != nil {
		return nil, err
	}
	pending, err := queryRows(ctx, q, s.scanEvent, "read-pending", commaList(batch.arrivals))
	if err != nil || len(pending) == 0 {
		return nil, err
	}
	events, arrivals := pointersTo(pending), make([]int64, len(pending))
	for i, e := range events {
		arrivals[i] = e.Sequence // the statement returns it in this column
	}
	known, err := s.readByID(ctx, q, "events-by-id", events)
	if err != nil {
		return nil, err
	}
	added, dropped, _ := known.addNew(events) // it is too late to refuse them
	if err := s.extendLocked(ctx, q, added, last); err != nil {
		return nil, err
	}
	return dropped, q.removePending(ctx, arrivals)
}

func (q *session) removePending(ctx context.Context, arrivals []int64) error {
	rows := make([]clause, len(arrivals))
	for i, arrival := range arrivals {
		rows[i] = newClause("SELECT $1 AS arrival", arrival)
	}
	_, err := q.exec(ctx, "remove-pending", joinList(" UNION ALL ", rows))
	return err
}

// OnDrop implements [store.DropNotifier].
func (m *mysqlStore) OnDrop(report func(context.Context, store.DroppedEvent)) {
	m.reportDropped.Store(&report)
}
