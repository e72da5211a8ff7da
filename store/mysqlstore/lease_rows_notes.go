package mysqlstore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// A note is an acknowledgement that is in a lease row but not yet in the ledger (lease_rows.go). This file finds the
// notes for calls that change or describe a ledger. Wherever possible it asks for specific leases, because locking
// other rows would wait for their transactions, and a scan would visit all the deleted rows that an old snapshot keeps
// alive.

// FinishTx implements [store.TxFinisher]. It skips leases without rows, whose transactions have already updated the
// ledger.
func (m *mysqlStore) FinishTx(ctx context.Context, stream, group string, leases []store.Lease) error {
	withRows := slices.DeleteFunc(slices.Clone(leases), func(lease store.Lease) bool {
		_, ref, err := storeparts.ParseLease(&lease, store.MaxPartitions)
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

var errNoNotes = errors.New("no acknowledgement is left to move into a ledger")

// queryLocked is querySnapshot for locked ledgers. If lease rows are in use, the same statement also reads the recent
// notes of all processes. Finishing those events early unblocks their keys sooner, and saves most FinishTx calls from
// locking the ledger.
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

// readAskedRows reads the lease rows that FinishTx asks about. It needs no lock, because an acknowledgement is final.
// It must use the same connection as the write, though, or a failover between the two could lose the user's transaction
// after its acknowledgement was read.
func (g *group) readAskedRows(ctx context.Context, conn *session, q *delivery.Query) ([]leaseRow, error) {
	// A write that revokes leases checks their rows itself (listLeaseChanges).
	if q.TakesLeases || len(q.Notes) == 0 {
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

// planWithNotes is like planLocked, but its write can't fail with errAcknowledged. It locks the rows of the leases that
// the plan revokes, and plans again if any of them turn out to be acknowledged.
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

// lockAllLeaseRows locks all of a group's lease rows, and attaches their notes to the locked ledgers. The next write
// then compares its leases with these rows rather than with the stored ledgers, which may be corrupt.
func (g *group) lockAllLeaseRows(ctx context.Context, tx *session, ledgers []delivery.Row) error {
	rows, err := queryRows(ctx, tx, scanLeaseRow, "lock-all-lease-rows", -g.id)
	slices.SortFunc(rows, compareIDs)
	byPartition := make(map[int][]leaseRow)
	for _, r := range rows {
		byPartition[r.partition()] = append(byPartition[r.partition()], r)
	}
	for i := range ledgers {
		ledgers[i].Own = &storedLedger{leases: byPartition[ledgers[i].Partition]}
	}
	addNotes(ledgers, rows)
	return err
}

func compareIDs(a, b leaseRow) int { return cmp.Compare(a.id, b.id) }

// openTxExtension is how long a fetch extends an expired lease whose transaction is still open.
const openTxExtension = time.Second

// prepareExpired attaches the notes of expired leases to a ledger that a fetch has locked. If an expired lease's row is
// locked, because a process is stuck between AckTx and its commit, the lease is extended instead. Waiting for that row
// would stall the whole partition.
func (g *group) prepareExpired(ctx context.Context, tx *session, r *delivery.Row, now time.Time) error {
	if len(listStoredLeases(r)) == 0 {
		return nil
	}
	l, err := storeparts.DecodeLedger(r.Encoded, r.Cursor, r.Partition)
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

type groupLedger struct {
	group int64
	*delivery.Row
}

// readWithNotes calls read and attaches the notes to the ledgers that it returns, without taking locks. If a lease row
// has disappeared in the meantime, its note may have moved into the ledger, so read is called a second time.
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
