package mysqlstore

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// Events that a user's transaction has staged have an arrival number but no sequence. After the commit, this file moves
// them into the log in arrival order. Each step reads the oldest staged events without locks. A script then locks their
// partitions, checks that the events are all still staged, copies them into the log and deletes them. If another
// process got there first, the check fails and the step plans again.

// stagedMove moves one stream's staged events into the log. Its storeparts.Mover runs only one step at a time.
type stagedMove struct {
	store  *mysqlStore
	stream *stream
	// limit is how many events the next step examines. It shrinks when events are large, because the server has to read
	// a payload to report its size.
	limit int
}

func (m *mysqlStore) newMover(s *stream) *storeparts.Mover {
	move := &stagedMove{store: m, stream: s, limit: 128}
	return storeparts.NewMover(&m.life, m.watcher.hubs.Stream(s.name).Hub(), move.step)
}

var errStagedFirst = errors.New("the stream may have staged events")

// startStagedCheck checks in the background whether the stream has staged events, so that an append without scripts can
// start writing in the meantime. The append's own transaction can't run the check, because it would wait for open
// transactions.
//
// The returned function waits for the answer, nil or errStagedFirst, and must be called at least once. The check
// already has its connection when startStagedCheck returns, so it is safe to wait while holding another.
func (m *mysqlStore) startStagedCheck(ctx context.Context, s *stream) func() error {
	conn, err := m.db.Conn(ctx)
	if err != nil {
		return func() error { return errStagedFirst } // the mover will run into the error and report it
	}
	answer := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second) // the caller may be holding locks
		defer cancel()
		var found []int64
		err := m.useConn(ctx, conn, "", func(q *session) (err error) {
			found, err = queryRows(ctx, q, scanNumber, "newest-staged", s.id)
			return err
		})
		if err != nil || len(found) > 0 {
			err = errStagedFirst
		}
		answer <- err
	}()
	return sync.OnceValue(func() error { return <-answer })
}

type stagedRow struct {
	arrival   int64
	partition int
}

func scanStagedRow(rows *sql.Rows, r *stagedRow) error { return rows.Scan(&r.arrival, &r.partition) }

type stagedBatch struct {
	rows   []stagedRow // in arrival order
	newest int64       // at least the arrival number of the newest staged event
}

// step is a [storeparts.MoveStep]. It is idempotent, so an interrupted step is reported like an interrupted read.
func (p *stagedMove) step(ctx context.Context, wait bool) (storeparts.Moved, error) {
	m := p.store
	s := p.stream
	batch, err := p.chooseBatch(ctx)
	if err != nil || len(batch.rows) == 0 {
		return storeparts.Moved{}, err
	}
	dropped, err := p.moveRows(ctx, batch.rows, wait)
	switch {
	case errors.Is(err, storeparts.ErrNoStream): // the stream was deleted, or a locked partition was skipped
		return storeparts.Moved{IsBusy: !wait}, nil
	case errors.Is(err, rheo.ErrAmbiguous):
		// Keep only the text, because a wrapped cause would still match ErrAmbiguous.
		return storeparts.Moved{}, storeError(ctx, errors.New(err.Error()), reading)
	case err != nil:
		return storeparts.Moved{}, err
	}
	m.watcher.wakeStream(s.name)
	if report := m.reportDropped.Load(); report != nil {
		for _, e := range dropped {
			(*report)(ctx, store.DroppedEvent{Stream: s.name, Partition: e.Partition, ID: e.ID, Type: e.Type})
		}
	}
	return storeparts.Moved{Last: batch.rows[len(batch.rows)-1].arrival, Newest: batch.newest}, nil
}

// chooseBatch returns the oldest staged events. It needs no lock, because if another process moves some of them in the
// meantime, the rest are still next in line.
func (p *stagedMove) chooseBatch(ctx context.Context) (batch stagedBatch, err error) {
	type row struct {
		stagedRow
		bytes int
	}
	scan := func(rows *sql.Rows, r *row) error { return rows.Scan(&r.arrival, &r.partition, &r.bytes) }
	rows, err := queryRows(ctx, p.store.pool, scan, "oldest-staged", p.stream.id, p.limit)
	if err != nil || len(rows) == 0 {
		return batch, err
	}
	for i, bytes := 0, 0; i < len(rows) && bytes < storeparts.MaxMovedBytes; i++ {
		batch.rows = append(batch.rows, rows[i].stagedRow)
		batch.newest = rows[i].arrival
		bytes += rows[i].bytes
	}
	if len(batch.rows) == len(rows) && len(rows) < p.limit {
		return batch, nil
	}
	p.limit = min(2*len(batch.rows), storeparts.MaxMovedEvents)
	newest, err := queryRows(ctx, p.store.pool, scanNumber, "newest-staged", p.stream.id)
	batch.newest = slices.Max(append(newest, batch.newest))
	return batch, err
}

var errTakenMeanwhile = errors.New("another transaction has taken some of the events")

// moveRows moves the events that are still staged. It drops any event whose ID is already in the log, and returns the
// dropped events whose content was different.
//
// It plans without locks, and the script fails if the plan has become stale. The loop ends because each new plan has
// fewer events to move.
func (p *stagedMove) moveRows(ctx context.Context, rows []stagedRow, wait bool) (dropped []*rheo.Event, err error) {
	m := p.store
	s := p.stream
	option := "SKIP LOCKED"
	if wait {
		option = ""
	}
	for added := rows; len(rows) > 0; {
		among := m.newStatement("staged-among", commaList(arrivalsOf(rows)))
		steps := []step{m.newLock(s, partitionsOfRows(rows), option), newCheck(among, len(rows), errTakenMeanwhile)}
		_, failure := m.runScript(ctx, script{level: readCommitted, steps: append(steps, m.listMoves(s, rows, added)...)})
		before := len(added)
		switch {
		case errors.Is(failure, errTakenMeanwhile):
			rows, err = queryRows(ctx, m.pool, scanStagedRow, "still-staged", among)
			added = rows
			dropped = nil
		case errorCode(failure) == codeDuplicate:
			added, dropped, err = p.findNew(ctx, rows)
			if err == nil && len(added) >= before {
				err = failure
			}
		default:
			return dropped, failure
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// findNew returns the rows whose IDs aren't in the log, and the events that reuse an ID with different content.
func (p *stagedMove) findNew(ctx context.Context, rows []stagedRow) (added []stagedRow, dropped []*rheo.Event, err error) {
	q := p.store.pool
	s := p.stream
	staged, err := queryRows(ctx, q, s.scanEvent, "read-staged", commaList(arrivalsOf(rows)))
	if err != nil {
		return nil, nil, err
	}
	events := pointersTo(staged)
	known, err := s.readByID(ctx, q, "events-by-id", events)
	if err != nil {
		return nil, nil, err
	}
	events, dropped, _ = known.addNew(events) // too late to refuse conflicts, since the transaction has committed
	for _, e := range events {
		// read-staged returns the arrival number in the sequence column.
		added = append(added, stagedRow{arrival: e.Sequence, partition: e.Partition})
	}
	return added, dropped, nil
}

// listMoves returns steps that copy the added rows into the log and delete the removed rows from the staging table. The
// partitions must be locked.
func (m *mysqlStore) listMoves(s *stream, removed, added []stagedRow) (steps []step) {
	counts := make(map[int]int)
	for some := range slices.Chunk(added, maxListed) {
		offsets := make([]clause, len(some))
		for i, r := range some {
			counts[r.partition]++
			offsets[i] = newClause("WHEN $1 THEN $2", r.arrival, counts[r.partition])
		}
		from := m.newStatement("moved-rows", s.id, commaList(arrivalsOf(some)))
		steps = append(steps, step{statement: m.newStatement("move-events", s.id, joinList(" ", offsets), from)})
		if s.indexKeys {
			steps = append(steps, step{statement: m.newStatement("move-keys", s.id, joinList(" ", offsets), from)})
		}
	}
	if len(added) > 0 {
		steps = append(steps, m.newExtension(s, counts))
	}
	for some := range slices.Chunk(removed, maxListed) {
		steps = append(steps, step{statement: m.newRemoval(arrivalsOf(some))})
	}
	return steps
}

func (m *mysqlStore) newRemoval(arrivals []int64) clause {
	return m.newStatement("remove-staged", newTable("arrival", arrivals))
}

func (q *session) removeStaged(ctx context.Context, arrivals []int64) error {
	_, err := q.execStatement(ctx, q.store.newRemoval(arrivals))
	return err
}

func arrivalsOf(rows []stagedRow) []int64 {
	arrivals := make([]int64, len(rows))
	for i, r := range rows {
		arrivals[i] = r.arrival
	}
	return arrivals
}

func partitionsOfRows(rows []stagedRow) []int {
	partitions := make([]int, len(rows))
	for i, r := range rows {
		partitions[i] = r.partition
	}
	slices.Sort(partitions)
	return slices.Compact(partitions)
}

// OnDrop implements [store.DropNotifier].
func (m *mysqlStore) OnDrop(report func(context.Context, store.DroppedEvent)) {
	m.reportDropped.Store(&report)
}
