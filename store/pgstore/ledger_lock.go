package pgstore

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// This file changes ledgers (a group's encoded progress, one row per partition) under a row lock. The first round trip
// locks and reads them, package delivery decides on the change in Go, and the second round trip writes and commits.
//
// Other processes wait for the lock throughout, so don't add a round trip in between (TestRoundTrips counts them). The
// only exception is what package delivery reads through the snapshot's Reader.
//
// When a query revokes leases (q.TakesLeases), their handlers' uncommitted transactions must fail; see ledger_notes.go.

// Lock implements [delivery.Locker].
func (g *groupStorage) Lock(ctx context.Context, q *delivery.Query, plan delivery.Plan) error {
	var w *delivery.Write
	err := g.pool.withRetries(ctx, func(conn *pgx.Conn) (again bool, err error) {
		defer rollback(ctx, conn)
		send := sendOn(conn, &again)
		locked, err := g.lockLedgers(ctx, conn, send, q)
		if err != nil {
			return again, err
		}
		w, err = plan(ctx, locked)
		isEmptyFetch := w == nil && q.Due != nil
		if err != nil || isEmptyFetch {
			return again, err
		}
		return g.commitLocked(ctx, conn, q, locked.Rows, w)
	})
	g.wakeAfter(w, err)
	return err
}

// lockLedgers begins the transaction, and locks and returns the query's ledgers. A fetch (q.Due) takes the unlocked
// ledgers that have work, and waits for one only if there are none. All other queries, and fetches that revoke leases,
// wait for all their ledgers.
func (g *groupStorage) lockLedgers(ctx context.Context, conn *pgx.Conn, send sender, q *delivery.Query) (delivery.Snapshot, error) {
	skipsLocked := q.Due != nil && !q.TakesLeases
	r := reply{Snapshot: delivery.Snapshot{Reader: eventReader{g, send}}}
	err := send(ctx, func(batch *pgx.Batch) {
		if g.group.listsLeases.Load() { // the handlers use transactions
			g.queueWarmUp(batch, conn)
		}
		batch.Queue(beginStatement)
		batch.Queue(g.sql("transaction_begin"))
		if q.Reopens {
			g.queueAwaitTrim(batch, g.group.stream)
		}
		if len(q.Notes) > 0 && !q.TakesLeases {
			// Avoid planning the statements on every call; see BenchmarkTuning/finish_tx.
			batch.Queue(g.sql("generic_plans"))
		}
		if skipsLocked {
			g.queueDue(batch, "ledger/fetch_unlocked", q).Query(r.readRows)
		} else {
			batch.Queue(g.sql("ledger/lock"), g.group.stream.id, g.group.id, q.Partitions).Query(r.readRows)
		}
		g.queueAfterLock(batch, q, &r)
	})
	if err == nil && skipsLocked && len(r.Rows) == 0 {
		err = send(ctx, func(batch *pgx.Batch) {
			g.queueDue(batch, "ledger/fetch_wait", q).Query(r.readRows)
			g.queueAfterLock(batch, q, &r)
		})
	}
	if err != nil {
		return delivery.Snapshot{}, err
	}
	r.More = skipsLocked && len(r.Rows) > 0 // the skipped ledgers may have work too
	return r.finishSnapshot()
}

// commitLocked writes w and commits. It commits even if w is nil, because the locked rows may show a change that no
// standby has yet, and the commit waits for replication.
func (g *groupStorage) commitLocked(ctx context.Context, conn *pgx.Conn, q *delivery.Query, locked []delivery.Row, w *delivery.Write) (again bool, err error) {
	batch := new(pgx.Batch)
	if w != nil {
		g.queueWrite(batch, w, updatePlain)
	}
	if q.TakesLeases { // record the remaining leases, so that their transactions can still commit
		if err := g.queueAllSurvivors(batch, locked, w); err != nil {
			return false, err
		}
	}
	return commitBatch(ctx, conn, batch, writing)
}

// queueAfterLock reads what a query needs besides its ledgers. Acknowledgements from transactions (notes) must be read
// after queueTake, which waits for transactions that are committing; see ledger_notes.go.
func (g *groupStorage) queueAfterLock(batch *pgx.Batch, q *delivery.Query, r *reply) {
	if q.WithConfig {
		g.queueGroup(batch, r, new(bool)) // ignore events that aren't in the log yet; the next Load moves them
	}
	if q.TakesLeases {
		g.queueTake(batch, g.group.id, q.Partitions)
	}
	g.queueNotes(batch, q.Notes, r)
	if len(q.Dead) == 0 {
		return
	}
	partitions, first, last := flattenRanges(q.Dead)
	batch.Queue(g.sql("ledger/dead_letters_in"), g.group.id, partitions, first, last).Query(func(rows pgx.Rows) error {
		r.dead = make(map[int][]store.Range)
		var partition int
		var sequence int64
		_, err := pgx.ForEachRow(rows, []any{&partition, &sequence}, func() error {
			r.dead[partition] = store.ExtendRanges(r.dead[partition], sequence)
			return nil
		})
		return err
	})
}

// queueWarmUp makes a new connection prepare the write statements before it takes a lock, because preparing costs a
// round trip that other processes would have to wait for. Transactional handlers use large pools, so after a deploy
// most locks are taken on new connections. See TestNewConnectionPreparesBeforeItLocks.
//
// It runs a no-op write instead of calling Prepare, because the pool's query mode may forbid prepared statements.
func (g *groupStorage) queueWarmUp(batch *pgx.Batch, conn *pgx.Conn) {
	const (
		warmKey     = "rheo has prepared writes"
		noPartition = -1      // matches no row
		anyLocation = "(0,1)" // a valid ctid
	)
	connData := conn.PgConn().CustomData()
	if connData[warmKey] != nil {
		return
	}
	connData[warmKey] = true
	// Include an acknowledgement and a leased event, so that their statements are prepared too.
	row := delivery.Row{Partition: noPartition, Ledger: ledger.New(0), Last: 1, Notes: []delivery.Note{{Location: anyLocation}}}
	w := &delivery.Write{Changes: []*delivery.Change{{Row: row}}}
	w.Leased.Ranges = []delivery.Range{{Partition: noPartition, From: 1, To: 1}}
	batch.Queue(beginStatement)
	g.queueWrite(batch, w, updatePlain)
	batch.Queue("COMMIT")
}
