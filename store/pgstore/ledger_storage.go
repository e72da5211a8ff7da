package pgstore

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/storekit"
)

// A ledger is a group's progress in one partition, encoded in one row. Package delivery decides how fetches, renewals
// and settlements change it, and this package only stores it. This file reads ledgers without a lock, ledger_lock.go
// locks them, and ledger_write.go writes them.
//
// The row also has the ledger's version, cursor and next due time, so that SQL can find the partitions with work
// without decoding anything. Earlier releases read and write the same rows.

// groupStorage is one group's [delivery.Locker] and [delivery.Swapper]. Lock takes two round trips, and the other
// methods take one. A write also reads the events that it leases.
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
	if g.ledgers == nil {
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
			batch.Queue(g.sql("generic_plans")) // planning the fetch would take longer than running it
		}
		g.queueLoad(batch, q, &r, hasStaged)
	})
	if err != nil {
		return delivery.Snapshot{}, err
	}
	r.More = len(r.Rows) == delivery.MaxDue // the statement may have hit its limit
	return r.finishSnapshot()
}

// hasFewPartitions reports whether q is a fetch from so few partitions that looking up each one is faster than a scan.
// See BenchmarkTuning/idle_poll.
func hasFewPartitions(q *delivery.Query) bool {
	const few = 4
	return q.Due != nil && len(q.Partitions) <= few
}

// queueLoad reads ledgers without locking them. A query with Due is a fetch. If users' transactions have committed
// events that aren't in the log yet, it sets *hasStaged, and readLog may then move them and repeat the batch.
//
// Notes (acknowledgements from transactions) must be read before the ledgers, so that a note that is applied and
// removed in between is found in its ledger.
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

// reply collects the results of a query's statements, which finishSnapshot then combines.
type reply struct {
	delivery.Snapshot
	isGroupMissing bool
	notes          map[int][]delivery.Note // by partition
	dead           map[int][]store.Range   // dead letters, by partition
}

func (r *reply) readRows(rows pgx.Rows) error {
	var row delivery.Row
	_, err := pgx.ForEachRow(rows, []any{&row.Partition, &row.Version, &row.Cursor, &row.First, &row.Last, &row.Encoded}, func() error {
		row.IsOmitted = row.Encoded == nil // the caller has this version cached
		r.Rows = append(r.Rows, row)
		row.Encoded = nil // give the next row its own buffer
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

// queueGroup reads the database's time, the group's settings, and whether events are waiting to enter the log.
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

// queueDue queues one of the statements that select ledgers with work. They all share their first five arguments.
func (g *groupStorage) queueDue(batch *pgx.Batch, statement string, q *delivery.Query, more ...any) *pgx.QueuedQuery {
	partitions := q.Partitions
	if len(partitions) == g.group.stream.partitions {
		partitions = nil // NULL means all
	}
	arguments := []any{g.group.stream.id, g.group.id, g.clock.NowParameter(), partitions, q.Due.Ahead}
	return batch.Queue(g.sql(statement), append(arguments, more...)...)
}

func flattenRanges(ranges []delivery.Range) (partitions []int, first, last []int64) {
	for _, r := range ranges {
		partitions = append(partitions, r.Partition)
		first = append(first, r.From)
		last = append(last, r.To)
	}
	return partitions, first, last
}
