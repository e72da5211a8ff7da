package mysqlstore

import (
	"fmt"
	"slices"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// A ledger holds a group's progress in one partition, and some of its leases also have rows in which transactions
// acknowledge them (lease_rows.go). This file keeps those rows in step with the ledger by comparing the leases before
// and after any change.

// errAcknowledged aborts a write that would revoke a lease that a committed or open transaction has acknowledged.
var errAcknowledged = fmt.Errorf("a transaction has acknowledged an event meanwhile: %w", errOutdated)

// storedLedger describes a ledger as it is in the database. It is kept in the Own field of a [delivery.Row].
type storedLedger struct {
	encoded []byte     // decoded into leases on first use
	leases  []leaseRow // the leases that may have a row, sorted by ID
}

// describeStored sets r.Own for a ledger that was just read, and strips the version's sign (see swap-ledgers).
func describeStored(r *delivery.Row) {
	// If the ledger was omitted, package delivery fills in Own from its cache.
	if r.Encoded != nil {
		r.Own = &storedLedger{encoded: r.Encoded}
	}
	r.Version = max(r.Version, -r.Version)
}

func storedOf(r *delivery.Row) *storedLedger { return r.Own.(*storedLedger) }

// listStoredLeases returns the stored ledger's leases that may have rows, or nothing if the ledger is corrupt.
func listStoredLeases(r *delivery.Row) []leaseRow {
	stored := storedOf(r)
	if stored.encoded != nil {
		if l, err := storeparts.DecodeLedger(stored.encoded, r.Cursor, r.Partition); err == nil {
			stored.leases = listLeases(l, r.Partition)
		}
		stored.encoded = nil
	}
	return stored.leases
}

// listLeases returns the ledger's leases that may have rows, sorted by ID.
func listLeases(l *ledger.Ledger, partition int) (leases []leaseRow) {
	for run := range l.All() {
		leases = appendLeases(leases, &run, partition)
	}
	return leases
}

func appendLeases(leases []leaseRow, run *ledger.Run, partition int) []leaseRow {
	state := rowOpen
	switch {
	case run.State != ledger.Leased:
		return leases
	case run.IsGivenUp(): // an operator's give-up replaces the fencing token, so isMarked doesn't apply
		state = rowGivenUp
	case !isMarked(run.Claim):
		return leases
	}
	for sequence := run.From; sequence <= run.To; sequence++ {
		leases = append(leases, leaseRow{leaseRowID(partition, sequence), int64(run.Claim), state})
	}
	return leases
}

// subtractLeases returns the leases in a that aren't in b with the same claim. Both slices must be sorted by ID.
func subtractLeases(a, b []leaseRow) (rest []leaseRow) {
	for _, r := range a {
		for len(b) > 0 && b[0].id < r.id {
			b = b[1:]
		}
		if len(b) == 0 || b[0].id != r.id || b[0].claim != r.claim {
			rest = append(rest, r)
		}
	}
	return rest
}

type leaseChanges struct {
	added, removed, givenUp []leaseRow
	// taken lists the leases that the write ends without knowing of an acknowledgement. The write must fail if a
	// transaction has acknowledged any of them.
	taken []leaseRow
}

func compareLeases(changes []*delivery.Change) (all leaseChanges) {
	for _, c := range changes {
		all.add(c)
	}
	return all
}

func (lc *leaseChanges) add(c *delivery.Change) {
	before := listStoredLeases(&c.Row)
	after := listLeases(c.Ledger, c.Partition)
	isNoted := make(map[ledger.Ref]bool, len(c.Notes))
	for _, note := range c.Notes {
		isNoted[note.Ref] = true
	}
	for _, r := range subtractLeases(before, after) {
		if !isNoted[r.ref()] {
			lc.taken = append(lc.taken, r)
		}
		if c.Ledger.IsGivenUp(r.ref()) {
			lc.givenUp = append(lc.givenUp, r)
		} else {
			lc.removed = append(lc.removed, r)
		}
	}
	for _, r := range subtractLeases(after, before) {
		if r.state == rowOpen {
			lc.added = append(lc.added, r)
		}
	}
}

// listLeaseChanges returns the steps that update the lease rows. They can fail with errAcknowledged.
func (g *group) listLeaseChanges(m *mysqlStore, changes []*delivery.Change) (steps []step) {
	const rowBytes = 80
	leases := compareLeases(changes)
	for some := range slices.Chunk(leases.taken, maxListed) {
		steps = append(steps, newCheck(m.newStatement("any-acknowledged-or-locked", g.givenLeaseRows(m, some), len(some)), 0, errAcknowledged))
	}
	for some := range slices.Chunk(leases.removed, maxListed) {
		steps = append(steps, step{statement: m.newStatement("remove-lease-rows", g.givenLeaseRows(m, some))})
	}
	g.forecast.noteRows(len(leases.added))
	if len(leases.added) > 0 && g.forecast.usesRows() {
		for _, c := range changes {
			leases.added = append(leases.added, newEndMarker(c.Partition))
		}
	}
	added := make([]clause, len(leases.added))
	for i, r := range leases.added {
		added[i] = newRow(-g.id, r.id, r.claim, r.state, "")
	}
	return slices.Concat(steps, g.listStateChanges(m, leases.givenUp, rowGivenUp), m.listRowInserts("add-lease-rows", added, rowBytes))
}

func (g *group) listStateChanges(m *mysqlStore, rows []leaseRow, state int64) (steps []step) {
	for some := range slices.Chunk(rows, maxListed) {
		steps = append(steps, step{statement: m.newStatement("set-lease-rows", g.givenLeaseRows(m, some), state)})
	}
	return steps
}

// describeWritten updates each change's Own field to describe the new ledger, which package delivery caches if the
// write succeeds. Call it after listLeaseChanges, which needs the old description.
func describeWritten(changes []*delivery.Change) {
	for _, c := range changes {
		c.Own = &storedLedger{leases: listLeases(c.Ledger, c.Partition)}
	}
}
