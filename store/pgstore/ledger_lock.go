package pgstore

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// This file changes ledgers under a row lock; see ledger_storage.go. The first round trip locks and reads them, package
// delivery decides in Go, and the second one writes and commits.
//
// Other processes wait for the lock across both round trips. So a change must not add one in between; TestRoundTrips counts them. Only what package
// delivery reads through the snapshot's Reader comes in between.
//
// If a query takes leases away (q.TakesLeases), the transactions of their handlers must fail, unless they have
// committed; ledger_notes.go has the protocol.

// Lock implements [delivery.Locker].
func (g *groupStorage) Lock(ctx context.Context, q *delivery.Query, plan delivery.Plan) error {
	var w *delivery.Write
	err := g.pool.withRetries(ctx, func(conn *pgx.Conn) (again bool, err error) {
		defer rollback(ctx, conn)
		send := sendOn(conn, &again) // sets again if a round trip fails and the transaction may be repeated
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
	g.wakeAfter(w, err) // tells the consumers of all processes about the write
	return err
}

// lockLedgers begins the transaction, and returns the ledgers that it has locked. A fetch (q.Due) locks ledgers that have work and that no other
// process has locked. If there are none, it waits for one. Any other query waits for all of its ledgers, as does a fetch that takes leases away.
func (g *groupStorage) lockLedgers(ctx context.Context, conn *pgx.Conn, send sender, q *delivery.Query) (delivery.Snapshot, error) {
	skipsLocked := q.Due != nil && !q.TakesLeases
	r := reply{Snapshot: delivery.Snapshot{Reader: eventReader{g, send}}}
	err := send(ctx, func(batch *pgx.Batch) {
		if g.group.listsLeases.Load() { // handlers use transactions
			g.queueWarmUp(batch, conn)
		}
		batch.Queue(beginStatement)
		batch.Queue(g.sql("transaction_begin"))
		if q.Reopens {
			g.queueAwaitTrim(batch, g.group.stream)
		}
		if len(q.Notes) > 0 && !q.TakesLeases {
			batch.Queue(g.sql("generic_plans")) // it saves planning the statements at each call: BenchmarkTuning/finish_tx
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
	r.More = skipsLocked && len(r.Rows) > 0 // those that it has skipped may have work, too
	return r.finishSnapshot()
}

// commitLocked writes w, which is nil if nothing has changed. It commits even then: the locked rows may show a change that no standby has yet, and
// the commit waits for that.
func (g *groupStorage) commitLocked(ctx context.Context, conn *pgx.Conn, q *delivery.Query, locked []delivery.Row, w *delivery.Write) (again bool, err error) {
	batch := new(pgx.Batch)
	if w != nil {
		g.queueWrite(batch, w, updatePlain)
	}
	if q.TakesLeases { // list the leases that remain, so that their transactions can still commit
		if err := g.queueAllSurvivors(batch, locked, w); err != nil {
			return false, err
		}
	}
	return commitBatch(ctx, conn, batch, writing)
}

// queueAfterLock queues the statements for what a query needs besides its ledgers. The notes of acknowledging transactions must be read
// after queueTake, which waits for those that are just committing; see ledger_notes.go.
func (g *groupStorage) queueAfterLock(batch *pgx.Batch, q *delivery.Query, r *reply) {
	if q.WithConfig {
		g.queueGroup(batch, r, new(bool)) // ignores whether appended events wait to enter the log: the next Load moves them
	}
	if q.TakesLeases {
		g.queueTake(batch, g.group.id, q.Partitions)
	}
	g.queueNotes(batch, q.Notes, r)
	if len(q.Dead) == 0 { // it asks for no dead letters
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

// queueWarmUp makes a new connection prepare the statements of a write. That costs a round trip, which must not happen while others wait for the
// lock. It matters for handlers in transactions: their pools are large, so after a deploy most locks are the first of their connection. See
// TestNewConnectionPreparesBeforeItLocks.
//
// It runs a write that changes nothing. Unlike a call of Prepare, that follows the query mode of the pool, which may forbid prepared statements.
func (g *groupStorage) queueWarmUp(batch *pgx.Batch, conn *pgx.Conn) {
	const (
		warmKey     = "rheo has prepared writes"
		noPartition = -1      // so no statement finds a row
		anyLocation = "(0,1)" // a valid ctid
	)
	connData := conn.PgConn().CustomData()
	if connData[warmKey] != nil {
		return
	}
	connData[warmKey] = true
	// The write has a note and a leased event, so that the statements for these are used, too.
	row := delivery.Row{Partition: noPartition, Ledger: ledger.New(0), Last: 1, Notes: []delivery.Note{{Location: anyLocation}}}
	w := &delivery.Write{Changes: []*delivery.Change{{Row: row}}}
	w.Leased.Ranges = []delivery.Range{{Partition: noPartition, From: 1, To: 1}}
	batch.Queue(beginStatement)
	g.queueWrite(batch, w, updatePlain)
	batch.Queue("COMMIT")
}
