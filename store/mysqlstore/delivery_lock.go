package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"slices"

	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file locks ledgers for package delivery, lets it plan a change, and writes that. These lock before they read:
//
//	Lock            fetches, renewals and settlements; it begins and commits its own transaction
//	changeLocked    repairs and Erase, in a transaction that has locked the stream
//	txStorage.Lock  acknowledgements in your transaction, of leases without rows (tx_ack.go)
//	switchGroup     a change of the layout, in a transaction that has locked the stream (switch.go)
//
// All other processes wait from the lock to the commit. So if the server takes scripts, the first message begins the
// transaction, locks and reads, and the last one writes and commits. A change must add no round trip in between:
// TestLedgerIsLockedForAtMostOneTrip.

// Lock implements [delivery.Locker]. If events become open again, it locks the stream, so that Trim does not remove them.
func (g *groupStorage) Lock(ctx context.Context, q *delivery.Query, plan delivery.Plan) error {
	m := g.session.store
	if q.Reopens {
		return m.changeStream(ctx, g.stream, func(tx *session) error { return g.group.changeLocked(ctx, tx, q, plan) })
	}
	form, err := g.prepareWrite(ctx)
	if err != nil {
		return err
	}
	w, err := g.lockAndWrite(ctx, form, q, plan, g.group.planLocked)
	if errors.Is(err, errAcknowledged) { // that is rare, so the first try saves a round trip
		w, err = g.lockAndWrite(ctx, form, q, plan, g.group.planWithoutWaiting)
	}
	g.wakeAfter(w, err)
	return err
}

// planner runs a plan on locked ledgers.
type planner func(context.Context, *session, *delivery.Query, delivery.Snapshot, delivery.Plan) (*delivery.Write, error)

// lockAndWrite changes ledgers in a transaction of its own, and returns what it has written.
func (g *groupStorage) lockAndWrite(
	ctx context.Context, form scriptForm, q *delivery.Query, plan delivery.Plan, run planner,
) (w *delivery.Write, err error) {
	err = g.session.store.withRetries(ctx, func(tx *session) error {
		asked, err := g.group.readAskedRows(ctx, tx, q)
		if err != nil {
			return err
		}
		s, err := g.group.beginAndLock(ctx, tx, form, q)
		addNotes(s.Rows, asked)
		takesExpired := q.Due != nil && q.TakesLeases
		for i := 0; takesExpired && err == nil && i < len(s.Rows); i++ {
			err = g.group.prepareExpired(ctx, tx, &s.Rows[i], s.Now)
		}
		if err == nil {
			w, err = run(ctx, tx, q, s, plan)
		}
		if err == nil {
			err = g.group.writeLocked(ctx, tx, form, w)
		}
		return tx.endTransaction(ctx, err)
	})
	return w, err
}

// changeLocked locks the rows of the ledgers in a transaction, changes the ledgers, and writes them.
func (g *group) changeLocked(ctx context.Context, tx *session, q *delivery.Query, plan delivery.Plan) error {
	s, err := g.lockLedgers(ctx, tx, noQueue, q)
	if err == nil && q.Resets && storedOf(&s.Rows[0]).inRows {
		_, err = g.lockAllLeaseRows(ctx, tx, s.Rows)
	}
	if err != nil {
		return err
	}
	w, err := g.planWithNotes(ctx, tx, q, s, plan, g.waitForRows)
	if err != nil {
		return err
	}
	return g.writeLocked(ctx, tx, oneByOne, w)
}

// beginAndLock begins a transaction, locks the ledgers, and returns them.
func (g *group) beginAndLock(ctx context.Context, tx *session, form scriptForm, q *delivery.Query) (delivery.Snapshot, error) {
	if form == oneByOne {
		if err := tx.beginTransaction(ctx, anyLevel); err != nil {
			return delivery.Snapshot{}, err
		}
		return g.lockLedgers(ctx, tx, storeQueue, q)
	}
	m := tx.store
	// The first statement locks the rows and counts them. The second returns ledgers only if all were locked.
	lock := m.newStatement("count-for-check", newClause(tx.tag), 0, g.lockedLedgers(m, storeQueue, q.Partitions))
	isLocked := m.newStatement("and-all-counted", inPartitions(q), len(q.Partitions))
	query := func(read clause) ([]snapshotRow, error) {
		return beginAndQuery(ctx, tx, form, lock, scanSnapshotRow, read)
	}
	s, err := g.queryLocked(m, q, isLocked, sendAllLedgers, query)
	if err == nil && len(s.Rows) < len(q.Partitions) {
		err = storekit.ErrNoGroup
	}
	return s, err
}

func inPartitions(q *delivery.Query) clause {
	return newClause("l.part IN ($1)", commaList(q.Partitions))
}

// lockLedgers locks the ledgers in a transaction that has begun, and returns them. It reads them with the lock, because the transaction may
// have an old snapshot.
func (g *group) lockLedgers(ctx context.Context, tx *session, queue ledgerQueue, q *delivery.Query) (s delivery.Snapshot, err error) {
	var isInTx bool
	rows, err := queryRows(ctx, tx, func(rows *sql.Rows, r *delivery.Row) error {
		err := rows.Scan(&r.Partition, &r.Version, &r.Cursor, &r.Encoded, &isInTx)
		describeStored(r)
		return err
	}, "lock-ledgers", g.lockedLedgers(tx.store, queue, q.Partitions))
	if err != nil || len(rows) < len(q.Partitions) {
		return s, cmp.Or(err, storekit.ErrNoGroup)
	}
	if len(rows) > 0 && !isInTx {
		return s, errTxEnded
	}
	if q.WithConfig || q.WithBounds { // in another statement, because the first read without a lock may make the snapshot of the transaction
		query := func(read clause) ([]snapshotRow, error) { return queryStatement(ctx, tx, scanSnapshotRow, read) }
		s, err = g.queryLocked(tx.store, q, inPartitions(q), sendNoLedgers, query)
		if err != nil {
			return s, err
		}
	}
	hasAllBounds := copyBounds(rows, s.Rows)
	if q.WithBounds && !hasAllBounds {
		return s, storekit.ErrNoStream
	}
	s.Rows = rows
	return s, nil
}

// copyBounds gives each row the first and last sequence and the notes that the source has for its partition. It reports whether the source has all.
func copyBounds(rows, source []delivery.Row) (hasAll bool) {
	hasAll = true
	for i := range rows {
		at := slices.IndexFunc(source, func(other delivery.Row) bool { return other.Partition == rows[i].Partition })
		if at < 0 {
			hasAll = false
			continue
		}
		rows[i].First = source[at].First
		rows[i].Last = source[at].Last
		rows[i].Notes = source[at].Notes
	}
	return hasAll
}

// planLocked adds the dead letters that the query asks for to locked ledgers, and returns what the plan wants to write. That may be nil.
func (g *group) planLocked(ctx context.Context, tx *session, q *delivery.Query, s delivery.Snapshot, plan delivery.Plan) (*delivery.Write, error) {
	places, err := queryInRanges(ctx, tx, scanPlace, "dead-letters-in", g.id, groupRanges(q.Dead))
	if err != nil {
		return nil, err
	}
	dead := rangesOf(places)
	for i := range s.Rows {
		s.Rows[i].Dead = dead[s.Rows[i].Partition]
	}
	s.Reader = eventSource{g.stream, tx}
	return plan(ctx, s)
}
