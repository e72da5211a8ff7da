package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"slices"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/delivery"
)

// This file locks ledgers (a group's progress, one row per partition), lets package delivery plan a change, and writes
// the result. Three paths lock ledgers:
//
//	Lock            fetches, renewals and settlements, in a transaction of their own
//	changeLocked    repairs and Erase, under the stream lock
//	txStorage.Lock  AckTx in the user's transaction, for leases without lease rows (tx_ack.go)
//
// Other processes wait from the lock until the commit. If the server accepts several statements at once, the first
// message therefore begins the transaction, locks and reads, and the last one writes and commits. Don't add a round
// trip in between; TestLedgerIsLockedForAtMostOneTrip checks this.

// Lock implements [delivery.Locker]. A change that redelivers finished events also locks the stream, so that Trim can't
// remove them.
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
	// A user's transaction has rarely acknowledged a lease that this change ends, so only the second attempt spends a
	// round trip on checking that in advance.
	if errors.Is(err, errAcknowledged) {
		w, err = g.lockAndWrite(ctx, form, q, plan, g.group.planWithoutWaiting)
	}
	g.wakeAfter(w, err)
	return err
}

type planner func(context.Context, *session, *delivery.Query, delivery.Snapshot, delivery.Plan) (*delivery.Write, error)

// lockAndWrite changes ledgers in a transaction of its own, and returns what it wrote.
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

// changeLocked locks, changes and writes ledgers in the caller's transaction.
func (g *group) changeLocked(ctx context.Context, tx *session, q *delivery.Query, plan delivery.Plan) error {
	s, err := g.lockLedgers(ctx, tx, noQueue, q)
	if err == nil && q.Resets {
		err = g.lockAllLeaseRows(ctx, tx, s.Rows)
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

func (g *group) beginAndLock(ctx context.Context, tx *session, form scriptForm, q *delivery.Query) (delivery.Snapshot, error) {
	if form == oneByOne {
		if err := tx.beginTransaction(ctx, anyLevel); err != nil {
			return delivery.Snapshot{}, err
		}
		return g.lockLedgers(ctx, tx, storeQueue, q)
	}
	m := tx.store
	// The first statement locks the ledgers and counts them. The second returns ledgers only if that count is complete.
	lock := m.newStatement("count-for-check", newClause(tx.tag), 0, g.lockedLedgers(m, storeQueue, q.Partitions))
	isLocked := m.newStatement("and-all-counted", inPartitions(q), len(q.Partitions))
	query := func(read clause) ([]snapshotRow, error) {
		return beginAndQuery(ctx, tx, form, lock, scanSnapshotRow, read)
	}
	s, err := g.queryLocked(m, q, isLocked, sendAllLedgers, query)
	if err == nil && len(s.Rows) < len(q.Partitions) {
		err = storeparts.ErrNoGroup
	}
	return s, err
}

func inPartitions(q *delivery.Query) clause {
	return newClause("l.part IN ($1)", commaList(q.Partitions))
}

// lockLedgers locks and returns ledgers in an open transaction. It uses a locking read, because the transaction's
// snapshot may be old.
func (g *group) lockLedgers(ctx context.Context, tx *session, queue ledgerQueue, q *delivery.Query) (s delivery.Snapshot, err error) {
	var isInTx bool
	rows, err := queryRows(ctx, tx, func(rows *sql.Rows, r *delivery.Row) error {
		err := rows.Scan(&r.Partition, &r.Version, &r.Cursor, &r.Encoded, &isInTx)
		describeStored(r)
		return err
	}, "lock-ledgers", g.lockedLedgers(tx.store, queue, q.Partitions))
	if err != nil || len(rows) < len(q.Partitions) {
		return s, cmp.Or(err, storeparts.ErrNoGroup)
	}
	if len(rows) > 0 && !isInTx {
		return s, storeparts.ErrMySQLTxEnded
	}
	// This is a separate statement because the first non-locking read may create the transaction's snapshot, which must
	// happen after the locks are granted.
	if q.WithConfig || q.WithBounds {
		query := func(read clause) ([]snapshotRow, error) { return queryStatement(ctx, tx, scanSnapshotRow, read) }
		s, err = g.queryLocked(tx.store, q, inPartitions(q), sendNoLedgers, query)
		if err != nil {
			return s, err
		}
	}
	hasAllBounds := copyBounds(rows, s.Rows)
	if q.WithBounds && !hasAllBounds {
		return s, storeparts.ErrNoStream
	}
	s.Rows = rows
	return s, nil
}

// copyBounds copies each partition's bounds and acknowledgements from source to rows, and reports whether source had
// every partition.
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

// planLocked loads the dead letters that the query asks for, and runs the plan on the locked ledgers. The result is nil
// if there is nothing to write.
func (g *group) planLocked(ctx context.Context, tx *session, q *delivery.Query, s delivery.Snapshot, plan delivery.Plan) (*delivery.Write, error) {
	positions, err := queryInRanges(ctx, tx, scanPosition, "dead-letters-in", g.id, groupRanges(q.Dead))
	if err != nil {
		return nil, err
	}
	dead := rangesOf(positions)
	for i := range s.Rows {
		s.Rows[i].Dead = dead[s.Rows[i].Partition]
	}
	s.Reader = eventSource{g.stream, tx}
	return plan(ctx, s)
}
