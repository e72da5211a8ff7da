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

// If your transactions locked the ledger, they would commit one after the other. So in the layout Rows, a lease can
// have a lease row, which exists as long as the lease does:
//
//	a fetch      inserts the rows of its leases, together with the ledger (lease_rows_write.go)
//	AckTx        updates the row if it has the lease's claim, and does not touch the ledger (tx_ack.go)
//	FinishTx     passes the acknowledged rows to package delivery as notes, which finishes their events in the ledger
//	any write    deletes the rows of the leases that it ends. If one is acknowledged, it plans again with that note
//
// So a transaction and a call that takes its lease away write the same row. That conflicts at each isolation level, and
// between the nodes of Galera, which do not see each other's locks.
//
// Only transactions gain from these rows, so not every fetch writes them; see txForecast. A bit of the claim says
// whether it has. AckTx locks the ledger for a lease without that mark.
//
// The rows are records in the table rheo_limits. MySQL cannot pass grants on to a new table, so one would lock out each
// reader of the view rheo_lag who has rights for single tables. The columns:
//
//	group_id  the ID of the group, negated
//	id        the partition, and the sequence in the lower 48 bits
//	version   the claim
//	expires   the state

// The states of a lease row. They are stored. Each positive number means acknowledged, and names the call of AckTx.
// queries/lease_rows.sql compares them with 0.
const (
	rowOpen         int64 = 0
	rowGivenUp      int64 = -1
	rowSwitchedBack int64 = -2 // the group has the layout Ledgers now, so only the ledger knows about the lease
)

const sequenceBits = 48

// leaseRow is a lease row as the database has it.
type leaseRow struct{ id, claim, state int64 }

func scanLeaseRow(rows *sql.Rows, r *leaseRow) error { return rows.Scan(&r.id, &r.claim, &r.state) }

func leaseRowID(partition int, sequence int64) int64 {
	return int64(partition)<<sequenceBits | sequence
}

// newEndMarker returns a row that follows all lease rows of a partition, and belongs to no lease. MariaDB ends a range
// scan only at a row that it can see. Without the marker, each scan would run through all the deleted rows that a dump
// keeps in the next partitions and groups. A seek or a switch removes the marker, and the next fetch adds it again.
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

// isMarked reports whether the leases of a claim have rows. In the claims of earlier releases the bit is random, so
// a call that reads a ledger must accept that a row is missing.
func isMarked(claim uint64) bool { return claim&storeparts.ClaimMark != 0 }

// maxUnusedRows is about how many lease rows a process writes for a group before it has seen an acknowledgement.
const maxUnusedRows = 1000

// txForecast says whether this process will acknowledge the next events of a group in transactions. It assumes so until
// the first acknowledgement without one, and for good after the first AckTx. A wrong forecast costs only time.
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

// noteSettlements takes the settlements of a call outside a transaction.
func (f *txForecast) noteSettlements(settlements []store.Settlement) {
	if slices.ContainsFunc(settlements, func(s store.Settlement) bool { return s.Outcome == store.Acknowledge }) {
		f.hasAckedOutside.Store(true)
	}
}

// MarksClaim tells package delivery whether the leases of a fetch get rows. It is found by a type assertion.
func (g *groupStorage) MarksClaim(ledgers []*delivery.Change, events int) bool {
	usesLedgers := slices.ContainsFunc(ledgers, func(c *delivery.Change) bool { return !storedOf(&c.Row).inRows })
	return !usesLedgers && g.group.forecast.expectsTx(events)
}

// givenLeaseRows returns what follows FROM in a statement on these rows. Their table has the alias r.
func (g *group) givenLeaseRows(m *mysqlStore, rows []leaseRow) clause {
	return m.newStatement("given-lease-rows", -g.id, newTable("id", listRowIDs(rows)))
}

// lockLeaseRows runs a statement that locks the rows with the IDs of wanted, and returns them as they are now.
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

// readLeaseRows reads the rows with the IDs of wanted, without locks. Both maps are by the ID of the group.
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

// readLeaseRows is the method of session for one group.
func (g *group) readLeaseRows(ctx context.Context, q *session, wanted []leaseRow) ([]leaseRow, error) {
	found, err := q.readLeaseRows(ctx, map[int64][]leaseRow{g.id: wanted})
	return found[g.id], err
}

// notesOf returns the acknowledgements among the rows of a partition.
func notesOf(rows []leaseRow, partition int) (notes []delivery.Note) {
	for _, r := range rows {
		if r.isAcknowledged() && r.partition() == partition {
			notes = append(notes, delivery.Note{Ref: r.ref()})
		}
	}
	return notes
}

// addNotes gives each ledger its acknowledgements among the rows. A note whose lease has ended does nothing.
func addNotes(ledgers []delivery.Row, rows []leaseRow) {
	for i := range ledgers {
		ledgers[i].Notes = append(ledgers[i].Notes, notesOf(rows, ledgers[i].Partition)...)
	}
}
