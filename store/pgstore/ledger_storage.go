package pgstore

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file implements the storage of package delivery on PostgreSQL, for groups in ledgers. Package delivery decides
// what fetches, renewals and settlements do; a change of these rules does not belong here. This file reads ledgers
// without a lock, ledger_lock.go locks them, and ledger_write.go writes them.
//
// Besides the encoded progress, the row of a ledger has its version, its cursor and its next due time. So SQL can find
// the partitions that have work, without decoding anything. Earlier releases read and write the same rows.

// groupStorage is the [delivery.Locker] and [delivery.Swapper] of one group. Its method Lock takes two round trips, and the other methods one.
// A write also reads the events that it leases.
type groupStorage struct {
	*pgStore
	group *group
}

// findDelivery is a [delivery.Finder].
func (p *pgStore) findDelivery(ctx context.Context, stream, name string, fresh bool) (*delivery.Group, error) {
	if fresh {
		p.streams.Delete(stream)
	}
	g, err := p.findGroup(ctx, stream, name)
	if err != nil {
		return nil, err
	}
	if g.ledgers == nil { // the group keeps its progress in the other layout, rows
		return nil, errSwitched
	}
	return g.ledgers, nil
}

// Now implements [delivery.Storage].
func (g *groupStorage) Now(ctx context.Context) (time.Time, error) { return g.databaseTime(ctx) }

// Load implements [delivery.Storage].
func (g *groupStorage) Load(ctx context.Context, q *delivery.Query) (delivery.Snapshot, error) {
	var r reply
	err := g.readLog(store.AllowPending(ctx), g.group.stream, func(batch *pgx.Batch, hasStaged *bool) {
		r = reply{}
		if hasFewPartitions(q) {
			batch.Queue(g.sql("generic_plans")) // to plan the fetch at each call would take longer than to run it
		}
		g.queueLoad(batch, q, &r, hasStaged)
	})
	if err != nil {
		return delivery.Snapshot{}, err
	}
	r.More = len(r.Rows) == delivery.MaxDue // the statement may have stopped early
	return r.finishSnapshot()
}

// hasFewPartitions reports whether the query is a fetch in so few partitions that a lookup of each is faster than one scan.
// BenchmarkTuning/idle_poll needs that.
func hasFewPartitions(q *delivery.Query) bool {
	const few = 4
	return q.Due != nil && len(q.Partitions) <= few
}

// queueLoad queues the statements that read ledgers without locks. A query with Due is a fetch; [delivery.Due] explains its fields.
// hasStaged is set if appended events have no sequence yet. readLog may then move them into the log, and send the statements again.
//
// Notes must be read before the ledgers: if a note is gone, its ledger has the acknowledgement.
func (g *groupStorage) queueLoad(batch *pgx.Batch, q *delivery.Query, r *reply, hasStaged *bool) {
	g.queueGroup(batch, r, hasStaged)
	switch {
	case hasFewPartitions(q):
		batch.Queue(g.sql("ledger/fetch_due_few"), g.group.stream.id, g.group.id, g.clock.NowParameter(), q.Partitions, q.Due.Ahead,
			q.Due.Start, delivery.MaxDue, q.Due.Cached).Query(r.readRows)
	case q.Due != nil:
		g.queueDue(batch, "ledger/fetch_due", q, q.Due.Start, delivery.MaxDue, q.Due.Cached).Query(r.readRows)
	default:
		g.queueNotes(batch, q.Notes, r)
		batch.Queue(g.sql("ledger/read"), g.group.stream.id, g.group.id, q.Partitions).Query(r.readRows)
	}
}

// reply collects what the statements of a query return. They come in any order, so finishSnapshot joins their results.
type reply struct {
	delivery.Snapshot
	isGroupMissing bool
	notes          map[int][]delivery.Note // by partition
	dead           map[int][]store.Range   // the dead letters, by partition
}

// readRows reads rows of the columns partition, version, cursor, first, high and ledger.
func (r *reply) readRows(rows pgx.Rows) error {
	var row delivery.Row
	_, err := pgx.ForEachRow(rows, []any{&row.Partition, &row.Version, &row.Cursor, &row.First, &row.Last, &row.Encoded}, func() error {
		row.IsOmitted = row.Encoded == nil // the caller has this version cached
		r.Rows = append(r.Rows, row)
		row.Encoded = nil // so that the next row gets a buffer of its own
		return nil
	})
	return err
}

func (r *reply) finishSnapshot() (delivery.Snapshot, error) {
	if r.isGroupMissing {
		return delivery.Snapshot{}, storekit.ErrNoGroup
	}
	for i := range r.Rows {
		row := &r.Rows[i]
		row.Notes = r.notes[row.Partition]
		row.Dead = r.dead[row.Partition]
	}
	return r.Snapshot, nil
}

// queueGroup queues a statement that reads the time and the configuration, and whether appended events still wait to be moved into the log.
func (g *groupStorage) queueGroup(batch *pgx.Batch, r *reply, hasStaged *bool) {
	sent := time.Now()
	var micros int64
	var found bool
	scan := scanRow(&found, nil, &micros, hasStaged, &r.Config)
	batch.Queue(g.sql("ledger/fetch_begin"), g.group.id, g.group.name, g.clock.NowParameter()).QueryRow(func(row pgx.Row) error {
		err := scan(row)
		r.isGroupMissing = !found
		if found {
			r.Now = g.clock.AddSample(sent, micros)
		}
		return err
	})
}

// queueDue queues a statement that selects ledgers with something to fetch. All of these statements have the first arguments in common.
func (g *groupStorage) queueDue(batch *pgx.Batch, statement string, q *delivery.Query, more ...any) *pgx.QueuedQuery {
	partitions := q.Partitions
	if len(partitions) == g.group.stream.partitions {
		partitions = nil // NULL means all
	}
	arguments := []any{g.group.stream.id, g.group.id, g.clock.NowParameter(), partitions, q.Due.Ahead}
	return batch.Queue(g.sql(statement), append(arguments, more...)...)
}

// flattenRanges returns the partition, the first and the last sequence of each range.
func flattenRanges(ranges []delivery.Range) (partitions []int, first, last []int64) {
	for _, r := range ranges {
		partitions = append(partitions, r.Partition)
		first = append(first, r.From)
		last = append(last, r.To)
	}
	return partitions, first, last
}
