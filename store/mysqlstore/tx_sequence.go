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

// Events that your transaction has staged have a number of arrival, but no sequence. After the commit, this file moves
// them into the log, in the order of their arrival. One step reads the oldest of them without a lock. Then a script
// locks their partitions, checks that they are all still there, copies them with their sequences, and deletes them. If
// another process was faster, the check fails, and the step plans again.

// stagedMove moves the events that committed transactions have appended to one stream. Its mover makes one step at a time.
type stagedMove struct {
	store  *mysqlStore
	stream *stream
	// limit is the number of events that the next step looks at. The server reads a payload to tell its size, so there are few while they are
	// large.
	limit int
}

func (m *mysqlStore) newMover(s *stream) *storekit.Mover {
	move := &stagedMove{store: m, stream: s, limit: 128}
	return storekit.NewMover(&m.life, m.watcher.hubs.Stream(s.name).Hub(), move.step)
}

var errStagedFirst = errors.New("the stream may have staged events")

// lookForStaged asks whether the stream has staged events, and returns a function that waits for the answer: nil or errStagedFirst. Call it at least
// once. The question has a connection before lookForStaged returns, so you can wait for the answer while you hold another one.
//
// So an append that sends one statement at a time need not wait for the answer before it writes. Its own statements cannot ask, because they
// would wait for open transactions.
func (m *mysqlStore) lookForStaged(ctx context.Context, s *stream) func() error {
	conn, err := m.db.Conn(ctx)
	if err != nil {
		return func() error { return errStagedFirst } // the mover gets the error, too
	}
	answer := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second) // the caller may hold locks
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

// stagedRow is an event in the table of staged events.
type stagedRow struct {
	arrival   int64
	partition int
}

func scanStagedRow(rows *sql.Rows, r *stagedRow) error { return rows.Scan(&r.arrival, &r.partition) }

// stagedBatch is the oldest staged events of a stream.
type stagedBatch struct {
	rows   []stagedRow // by arrival
	newest int64       // see [storekit.Moved]
}

// step is a [storekit.MoveStep]. It is safe to repeat, so an interrupted call counts as reading.
func (p *stagedMove) step(ctx context.Context, wait bool) (storekit.Moved, error) {
	m := p.store
	s := p.stream
	batch, err := p.chooseBatch(ctx)
	if err != nil || len(batch.rows) == 0 {
		return storekit.Moved{}, err
	}
	dropped, err := p.moveRows(ctx, batch.rows, wait)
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
	return storekit.Moved{Last: batch.rows[len(batch.rows)-1].arrival, Newest: batch.newest}, nil
}

// chooseBatch locks nothing. If another process moves some of the events meanwhile, the others are still the next ones.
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
	for i, bytes := 0, 0; i < len(rows) && bytes < storekit.MaxMovedBytes; i++ {
		batch.rows = append(batch.rows, rows[i].stagedRow)
		batch.newest = rows[i].arrival
		bytes += rows[i].bytes
	}
	if len(batch.rows) == len(rows) && len(rows) < p.limit {
		return batch, nil
	}
	p.limit = min(2*len(batch.rows), storekit.MaxMovedEvents)
	newest, err := queryRows(ctx, p.store.pool, scanNumber, "newest-staged", p.stream.id)
	batch.newest = slices.Max(append(newest, batch.newest))
	return batch, err
}

var errTakenMeanwhile = errors.New("another transaction has taken some of the events")

// moveRows moves the events that are still staged. It drops events whose ID the log has, and returns those with another
// content.
//
// It plans without a lock, and its script fails if the plan no longer fits. Each new plan has fewer events to add, so it comes to an end.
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

// findNew returns the rows whose IDs are new to the log, and the events that differ from the first one with their ID.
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
	events, dropped, _ = known.addNew(events) // it is too late to refuse them
	for _, e := range events {
		added = append(added, stagedRow{arrival: e.Sequence, partition: e.Partition}) // the statement returns the arrival in this column
	}
	return added, dropped, nil
}

// listMoves returns steps that remove rows from the table of staged events, and add some of them to their partitions, which must be locked.
func (m *mysqlStore) listMoves(s *stream, removed, added []stagedRow) (steps []step) {
	counts := make(map[int]int)
	for some := range slices.Chunk(added, maxListed) {
		places := make([]clause, len(some))
		for i, r := range some {
			counts[r.partition]++
			places[i] = newClause("WHEN $1 THEN $2", r.arrival, counts[r.partition])
		}
		from := m.newStatement("moved-rows", s.id, commaList(arrivalsOf(some)))
		steps = append(steps, step{statement: m.newStatement("move-events", s.id, joinList(" ", places), from)})
		if s.indexKeys {
			steps = append(steps, step{statement: m.newStatement("move-keys", s.id, joinList(" ", places), from)})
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

// newRemoval returns a statement that removes staged events.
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

// partitionsOfRows returns the partitions of the rows, ascending.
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
