package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"math"
	"slices"

	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file locks ledgers. All other processes wait from the lock to the commit, so few messages should cross the network in that time. If
// the server takes scripts, the first message begins the transaction, locks and reads, and the last one writes and commits.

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
	var w *delivery.Write
	err = m.withRetries(ctx, func(tx *session) error {
		s, err := g.group.beginAndLock(ctx, tx, form, q)
		if err == nil {
			w, err = g.group.planLocked(ctx, tx, q, s, plan)
		}
		if err == nil {
			err = g.group.writeLocked(ctx, tx, form, w)
		}
		return tx.endTransaction(ctx, err)
	})
	g.wakeAfter(w, err)
	return err
}

// changeLocked locks the rows of the ledgers in a transaction, changes the ledgers, and writes them.
func (g *group) changeLocked(ctx context.Context, tx *session, q *delivery.Query, plan delivery.Plan) error {
	s, err := g.lockLedgers(ctx, tx, noQueue, q)
	if err != nil {
		return err
	}
	w, err := g.planLocked(ctx, tx, q, s, plan)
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
	lock := m.newStatement("count-for-check", newClause(tx.tag), 0, g.lockedLedgers(m, storeQueue, q.Partitions))
	isLocked := m.newStatement("and-all-counted", inPartitions(q), len(q.Partitions))
	query := func(read clause) ([]snapshotRow, error) {
		return beginAndQuery(ctx, tx, form, lock, scanSnapshotRow, read)
	}
	s, _, err := g.querySnapshot(m, q, isLocked, math.MaxInt32, query)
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
	rows, err := queryRows(ctx, tx, func(rows *sql.Rows, r *delivery.Row) error {
		return rows.Scan(&r.Partition, &r.Version, &r.Cursor, &r.Encoded)
	}, "lock-ledgers", g.lockedLedgers(tx.store, queue, q.Partitions))
	if err != nil || len(rows) < len(q.Partitions) {
		return s, cmp.Or(err, storekit.ErrNoGroup)
	}
	if q.WithConfig || q.WithBounds { // in another statement, because the first read without a lock may make the snapshot of the transaction
		s, _, err = g.readSnapshot(ctx, tx, q, inPartitions(q), -1)
		if err != nil {
			return s, err
		}
	}
	for i := range rows {
		r := &rows[i]
		at := slices.IndexFunc(s.Rows, func(other delivery.Row) bool { return other.Partition == r.Partition })
		if at >= 0 {
			r.First = s.Rows[at].First
			r.Last = s.Rows[at].Last
		} else if q.WithBounds {
			return s, storekit.ErrNoStream
		}
	}
	s.Rows = rows
	return s, nil
}

// planLocked returns what the plan wants to write to locked ledgers. That may be nil.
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
