package mysqlstore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// A ledger does not know yet what transactions have acknowledged in lease rows (lease_rows.go). This file finds these
// notes for those who change or describe a ledger. It asks for single leases wherever it can: a lock on other rows
// would wait for their transactions, and a scan would pass all deleted rows that an old snapshot keeps.

// FinishTx implements [store.TxFinisher]. If a lease has no row, its transaction has changed the ledger already.
func (m *mysqlStore) FinishTx(ctx context.Context, stream, group string, leases []store.Lease) error {
	withRows := slices.DeleteFunc(slices.Clone(leases), func(lease store.Lease) bool {
		_, ref, err := storekit.ParseLease(&lease, store.MaxPartitions)
		return err != nil || !isMarked(ref.Claim)
	})
	if len(withRows) == 0 {
		return m.beginCall(ctx)
	}
	err := m.Engine.FinishTx(ctx, stream, group, withRows)
	if errors.Is(err, errNoNotes) {
		return nil
	}
	return err
}

// errNoNotes ends FinishTx before it locks a ledger.
var errNoNotes = errors.New("no acknowledgement is left to move into a ledger")

// queryLocked is querySnapshot for locked ledgers. If transactions use lease rows, the same statement reads the recent
// notes of all processes. To finish these events frees their keys sooner, and spares most calls of FinishTx the lock.
func (g *group) queryLocked(
	m *mysqlStore, q *delivery.Query, condition clause, maxBytes int, query func(clause) ([]snapshotRow, error),
) (delivery.Snapshot, error) {
	var more []clause
	if g.forecast.usesRows() && len(q.Partitions) <= delivery.MaxDue {
		for _, partition := range q.Partitions {
			more = append(more, m.newStatement("recent-acknowledgements", g.id, partition, leaseRowID(partition, 0)))
		}
	}
	var recent []leaseRow
	s, _, err := g.querySnapshot(m, q, condition, maxBytes, func(read clause) (ledgers []snapshotRow, err error) {
		rows, err := query(read.followedBy(joinList(" ", more)))
		for i := range rows {
			r := &rows[i]
			if r.Partition < 0 {
				recent = append(recent, leaseRow{id: r.Cursor, claim: r.Version, state: r.First})
			} else {
				ledgers = append(ledgers, *r)
			}
		}
		return ledgers, err
	})
	addNotes(s.Rows, recent)
	return s, err
}

// readAskedRows returns the rows that FinishTx asks for. An acknowledgement is final, so that needs no lock. But it must
// use the connection of the write, or a failover in between could lose the transaction.
func (g *group) readAskedRows(ctx context.Context, conn *session, q *delivery.Query) ([]leaseRow, error) {
	if q.TakesLeases || len(q.Notes) == 0 { // the write checks the leases that it takes
		return nil, nil
	}
	var wanted []leaseRow
	for _, r := range q.Notes {
		for sequence := r.From; sequence <= r.To; sequence++ {
			wanted = append(wanted, leaseRow{id: leaseRowID(r.Partition, sequence)})
		}
	}
	rows, err := g.readLeaseRows(ctx, conn, wanted)
	if err == nil && !slices.ContainsFunc(rows, leaseRow.isAcknowledged) {
		return nil, errNoNotes
	}
	return rows, err
}

// planWithNotes is like planLocked, but its write cannot fail with errAcknowledged. It locks the rows of the leases that
// the plan takes away, and plans again if some are acknowledged.
func (g *group) planWithNotes(
	ctx context.Context, tx *session, q *delivery.Query, s delivery.Snapshot, plan delivery.Plan, lock rowLocker,
) (*delivery.Write, error) {
	noted := make(map[leaseRow]bool)
	for {
		w, err := g.planLocked(ctx, tx, q, s, plan)
		if err != nil || w == nil {
			return nil, err
		}
		rows, err := lock(ctx, tx, compareLeases(w.Changes).taken)
		if err != nil {
			return nil, err
		}
		rows = slices.DeleteFunc(rows, func(r leaseRow) bool { return !r.isAcknowledged() || noted[r] })
		if len(rows) == 0 {
			return w, nil
		}
		for _, r := range rows {
			noted[r] = true
		}
		addNotes(s.Rows, rows)
	}
}

// lockAllLeaseRows locks and returns the rows of a group, and adds their notes to all its locked ledgers. The next write
// then compares its leases with these rows, and not with the stored ledgers, which may be damaged.
func (g *group) lockAllLeaseRows(ctx context.Context, tx *session, ledgers []delivery.Row) ([]leaseRow, error) {
	rows, err := queryRows(ctx, tx, scanLeaseRow, "lock-all-lease-rows", -g.id)
	slices.SortFunc(rows, compareIDs)
	byPartition := make(map[int][]leaseRow)
	for _, r := range rows {
		byPartition[r.partition()] = append(byPartition[r.partition()], r)
	}
	for i := range ledgers {
		ledgers[i].Own = &storedLedger{inRows: true, leases: byPartition[ledgers[i].Partition]}
	}
	addNotes(ledgers, rows)
	return rows, err
}

func compareIDs(a, b leaseRow) int { return cmp.Compare(a.id, b.id) }

// openTxExtension is how much longer an expired lease lasts if a fetch finds its transaction still open.
const openTxExtension = time.Second

// prepareExpired adds the notes of the expired leases to a locked ledger, for a fetch. If a process hangs between AckTx
// and its commit, the fetch would wait for the row, and the whole partition for the fetch. So such a lease is extended.
func (g *group) prepareExpired(ctx context.Context, tx *session, r *delivery.Row, now time.Time) error {
	if len(listStoredLeases(r)) == 0 {
		return nil
	}
	l, err := storekit.DecodeLedger(r.Encoded, r.Cursor, r.Partition)
	if err != nil {
		return err
	}
	var expired []leaseRow
	for run := range l.All() {
		if run.At <= now.UnixMicro() {
			expired = appendLeases(expired, &run, r.Partition)
		}
	}
	free, locked, err := g.lockFreeRows(ctx, tx, expired)
	if err != nil {
		return err
	}
	r.Notes = append(r.Notes, notesOf(free, r.Partition)...)
	var busy []ledger.Ref
	for _, row := range locked {
		busy = append(busy, row.ref())
	}
	l.Renew(busy, now.Add(openTxExtension).UnixMicro())
	r.Encoded, err = l.MarshalBinary()
	return err
}

// groupLedger is a ledger together with the ID of its group.
type groupLedger struct {
	group int64
	*delivery.Row
}

// readWithNotes calls read, and adds the notes to the ledgers that it returns. It locks nothing. If a row has gone
// meanwhile, its note may have moved into the ledger, so it calls read a second time.
func (q *session) readWithNotes(ctx context.Context, read func() ([]groupLedger, error)) error {
	ledgers, err := read()
	if err != nil {
		return err
	}
	wanted := make(map[int64][]leaseRow)
	for _, l := range ledgers {
		wanted[l.group] = append(wanted[l.group], listStoredLeases(l.Row)...)
	}
	found, err := q.readLeaseRows(ctx, wanted)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(ledgers, func(l groupLedger) bool { return len(found[l.group]) < len(wanted[l.group]) }) {
		ledgers, err = read()
	}
	for _, l := range ledgers {
		l.Notes = notesOf(found[l.group], l.Partition)
	}
	return err
}
