package mysqlstore

import (
	"fmt"
	"slices"

	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file makes the lease rows (lease_rows.go) follow their ledger. It compares the leases before and after a change,
// so it need not know whether that is a fetch, a settlement, a seek or an erasure.

// errAcknowledged ends a write that would take away a lease whose transaction has committed or is still open.
var errAcknowledged = fmt.Errorf("a transaction has acknowledged an event meanwhile: %w", errOutdated)

// storedLedger describes a ledger as the database has it. It is the field Own of a [delivery.Row].
type storedLedger struct {
	inRows  bool
	encoded []byte     // until leases is needed
	leases  []leaseRow // the leases that may have a row, ascending
}

// describeStored completes a row that was read. It takes the layout from the sign of the version; see switch.go.
func describeStored(r *delivery.Row) {
	if r.Encoded != nil { // otherwise package delivery takes the description from its cache
		r.Own = &storedLedger{inRows: r.Version < 0, encoded: r.Encoded}
	}
	r.Version = max(r.Version, -r.Version)
}

func storedOf(r *delivery.Row) *storedLedger { return r.Own.(*storedLedger) }

// listStoredLeases returns the leases of the stored ledger that may have rows. A damaged ledger has none.
func listStoredLeases(r *delivery.Row) []leaseRow {
	stored := storedOf(r)
	if stored.inRows && stored.encoded != nil {
		if l, err := storekit.DecodeLedger(stored.encoded, r.Cursor, r.Partition); err == nil {
			stored.leases = listLeases(l, r.Partition)
		}
		stored.encoded = nil
	}
	return stored.leases
}

// listLeases returns the leases of a ledger that may have rows, ascending.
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
	case run.IsGivenUp(): // it has another claim now, so the mark says nothing
		state = rowGivenUp
	case !isMarked(run.Claim):
		return leases
	}
	for sequence := run.From; sequence <= run.To; sequence++ {
		leases = append(leases, leaseRow{leaseRowID(partition, sequence), int64(run.Claim), state})
	}
	return leases
}

// subtractLeases returns the leases of a that b does not have with the same claim. Both are ascending.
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

// leaseChanges says what a write does to lease rows.
type leaseChanges struct {
	added, removed, givenUp []leaseRow
	// taken has the leases that end without a note. The write relies on their not being acknowledged.
	taken []leaseRow
}

func compareLeases(changes []*delivery.Change) (all leaseChanges) {
	for _, c := range changes {
		if storedOf(&c.Row).inRows {
			all.add(c)
		}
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

// listLeaseChanges returns the statements that change the lease rows. They fail with errAcknowledged.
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

// describeWritten describes the ledgers as a write stores them. Package delivery caches that if the write succeeds.
// Call it after listLeaseChanges, which needs the old description.
func describeWritten(changes []*delivery.Change) {
	for _, c := range changes {
		if storedOf(&c.Row).inRows {
			c.Own = &storedLedger{inRows: true, leases: listLeases(c.Ledger, c.Partition)}
		}
	}
}
