package mysqlstore

import (
	"context"
	"database/sql"
	"slices"
	"sync/atomic"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// If users' transactions had to lock the ledger to acknowledge an event, they could only commit one at a time. A lease
// can therefore have a lease row, which lives as long as the lease. An acknowledgement that is in its row but not yet in
// the ledger is called a note.
//
//	a fetch    inserts the rows atomically with the ledger (lease_rows_write.go)
//	AckTx      updates the row if its claim (fencing token) matches, without touching the ledger (tx_ack.go)
//	FinishTx   hands the notes to package delivery, which finishes their events in the ledger
//	any write  deletes the rows of the leases that it ends, and plans again if one of them has a note
//
// A transaction and a call that revokes its lease thus write the same row. Such writes conflict at every isolation
// level, and even between Galera nodes, which don't see each other's locks.
//
// Only transactions benefit from the rows, so not every fetch writes them (see txForecast). A bit in the claim marks
// the leases that have rows, and AckTx locks the ledger for all others.
//
// The rows live in the limits table because MySQL can't copy grants to a new table, so adding one would lock out
// readers of the lag view who have per-table privileges. The columns are used as follows:
//
//	group_id  the group's ID, negated
//	id        the partition, followed by the sequence in the lower 48 bits
//	version   the claim
//	expires   the state

// The stored states of a lease row. Any positive number means acknowledged, and identifies the AckTx call.
// queries/lease_rows.sql relies on this by comparing states with 0.
const (
	rowOpen    int64 = 0
	rowGivenUp int64 = -1
	// Earlier releases could stop using a group's rows, and left them in this state. Only the ledger knows whether such
	// a lease is still valid.
	rowAbandoned int64 = -2
)

const sequenceBits = 48

type leaseRow struct{ id, claim, state int64 }

func scanLeaseRow(rows *sql.Rows, r *leaseRow) error { return rows.Scan(&r.id, &r.claim, &r.state) }

func leaseRowID(partition int, sequence int64) int64 {
	return int64(partition)<<sequenceBits | sequence
}

// newEndMarker returns a dummy row that sorts after all of a partition's lease rows. MariaDB ends a range scan only at
// a visible row, so without the marker, each scan would run on through the deleted rows of later partitions and groups,
// which pile up during a dump. A seek removes the marker, and the next fetch restores it.
func newEndMarker(partition int) leaseRow {
	return leaseRow{id: leaseRowID(partition, 1<<sequenceBits-1)}
}

func (r leaseRow) partition() int { return int(r.id >> sequenceBits) }

func (r leaseRow) ref() ledger.Ref {
	return ledger.Ref{Sequence: r.id & (1<<sequenceBits - 1), Claim: uint64(r.claim)}
}

func (r leaseRow) isAcknowledged() bool { return r.state > 0 }

func listRowIDs(rows []leaseRow) []int64 {
	ids := make([]int64, len(rows))
	for i, r := range rows {
		ids[i] = r.id
	}
	return ids
}

// isMarked reports whether a claim has the bit that marks leases with rows. In the leases that earlier releases
// have left, this bit can be random, so code that reads a ledger must tolerate missing rows.
func isMarked(claim uint64) bool { return claim&storeparts.ClaimMark != 0 }

// maxUnusedRows is roughly how many lease rows a process writes for a group before it knows whether it needs them.
const maxUnusedRows = 1000

// txForecast predicts whether this process will acknowledge a group's next events in transactions. It guesses yes until
// the first ordinary acknowledgement, and says yes permanently after the first AckTx. A wrong prediction costs only
// time.
type txForecast struct {
	hasAckedInTx    atomic.Bool
	hasAckedOutside atomic.Bool
	writtenRows     atomic.Int64
}

func (f *txForecast) expectsTx(events int) bool {
	mayGuess := !f.hasAckedOutside.Load() && f.writtenRows.Load() < maxUnusedRows && events <= maxUnusedRows
	return f.hasAckedInTx.Load() || mayGuess
}

func (f *txForecast) usesRows() bool { return f.hasAckedInTx.Load() && f.writtenRows.Load() > 0 }

func (f *txForecast) noteAckInTx() { f.hasAckedInTx.Store(true) }

func (f *txForecast) noteRows(written int) { f.writtenRows.Add(int64(written)) }

// noteSettlements records settlements that were made outside a transaction.
func (f *txForecast) noteSettlements(settlements []store.Settlement) {
	if slices.ContainsFunc(settlements, func(s store.Settlement) bool { return s.Outcome == store.Acknowledge }) {
		f.hasAckedOutside.Store(true)
	}
}

// MarksClaim tells package delivery, which finds this method by type assertion, whether a fetch's leases get rows.
func (g *groupStorage) MarksClaim(events int) bool { return g.group.forecast.expectsTx(events) }

// givenLeaseRows returns a FROM clause that selects these rows under the alias r.
func (g *group) givenLeaseRows(m *mysqlStore, rows []leaseRow) clause {
	return m.newStatement("given-lease-rows", -g.id, newTable("id", listRowIDs(rows)))
}

// lockLeaseRows runs the named locking statement on the IDs in wanted, and returns the current rows.
func (g *group) lockLeaseRows(ctx context.Context, tx *session, statement string, wanted []leaseRow) (all []leaseRow, err error) {
	for some := range slices.Chunk(wanted, maxListed) {
		found, err := queryRows(ctx, tx, scanLeaseRow, statement, g.givenLeaseRows(tx.store, some))
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// readLeaseRows reads the rows with the IDs in wanted, without locking them. Both maps are keyed by group ID.
func (q *session) readLeaseRows(ctx context.Context, wanted map[int64][]leaseRow) (map[int64][]leaseRow, error) {
	var conditions []clause
	for group, rows := range wanted {
		var ranges []store.Range
		for _, id := range slices.Sorted(slices.Values(listRowIDs(rows))) {
			ranges = store.ExtendRanges(ranges, id)
		}
		for _, r := range ranges {
			conditions = append(conditions, q.store.newStatement("lease-rows-between", -group, r.From, r.To))
		}
	}
	type ownedRow struct {
		leaseRow
		owner int64
	}
	scan := func(rows *sql.Rows, r *ownedRow) error { return rows.Scan(&r.id, &r.claim, &r.state, &r.owner) }
	found := make(map[int64][]leaseRow)
	for some := range slices.Chunk(conditions, maxListed) {
		rows, err := queryRows(ctx, q, scan, "read-lease-rows", joinList(" OR ", some))
		if err != nil {
			return nil, err
		}
		for _, r := range rows {
			found[-r.owner] = append(found[-r.owner], r.leaseRow)
		}
	}
	return found, nil
}

func (g *group) readLeaseRows(ctx context.Context, q *session, wanted []leaseRow) ([]leaseRow, error) {
	found, err := q.readLeaseRows(ctx, map[int64][]leaseRow{g.id: wanted})
	return found[g.id], err
}

func notesOf(rows []leaseRow, partition int) (notes []delivery.Note) {
	for _, r := range rows {
		if r.isAcknowledged() && r.partition() == partition {
			notes = append(notes, delivery.Note{Ref: r.ref()})
		}
	}
	return notes
}

// addNotes attaches each acknowledged row to its partition's ledger. A note for a lease that has ended is harmless.
func addNotes(ledgers []delivery.Row, rows []leaseRow) {
	for i := range ledgers {
		ledgers[i].Notes = append(ledgers[i].Notes, notesOf(rows, ledgers[i].Partition)...)
	}
}
