package mysqlstore

import (
	"cmp"
	"context"

	"github.com/rheo-go/rheo/store/delivery"
)

// This file builds and runs the UPDATE that writes ledgers, for delivery_write.go. One statement writes several, with a
// CASE on the partition for each column. Beside the encoded ledger, it writes the few numbers that polls compare.
//
// The statement leaves out each ledger that has another version by now. A writer without locks may have relied on its cache, so its statement also checks
// what it has assumed (addChecks). A change must keep these conditions: TestFetchAfterLostEvents. The order of the arguments is that of the statement
// swap-ledgers.

// ledgerUpdate is one statement that writes the ledgers of some changes.
type ledgerUpdate struct {
	statement  clause
	changes    []*delivery.Change
	partitions []int
}

// updateLedgers returns errOutdated if a statement has left out a ledger.
func (q *session) updateLedgers(ctx context.Context, updates []ledgerUpdate) error {
	for _, u := range updates {
		result, err := q.execStatement(ctx, u.statement)
		if err != nil {
			return err
		}
		n, err := result.RowsAffected()
		if err != nil || n < int64(len(u.changes)) {
			return cmp.Or(err, errOutdated)
		}
	}
	return nil
}

// rowLock says whether the writer has locked the ledgers since it read them.
type rowLock int

const (
	lockedRows rowLock = iota
	unlockedRows
)

// listUpdates returns the statements that write ledgers. That is one, unless they are very large.
func (g *group) listUpdates(m *mysqlStore, w *delivery.Write, lock rowLock) (updates []ledgerUpdate) {
	for _, c := range w.Changes {
		c.Encoded, _ = c.Ledger.MarshalBinary() // it never fails
	}
	for changes := range splitBySize(w.Changes, func(c *delivery.Change) int { return len(c.Encoded) }) {
		updates = append(updates, g.newUpdate(m, w, changes, lock))
	}
	return updates
}

// newUpdate returns the statement for some changes of a write.
func (g *group) newUpdate(m *mysqlStore, w *delivery.Write, changes []*delivery.Change, lock rowLock) ledgerUpdate {
	partitions := make([]int, len(changes))
	for i, c := range changes {
		partitions[i] = c.Partition
	}
	// column returns an expression that has the value of each change in the row of its partition.
	column := func(value func(*delivery.Change) any) any {
		return byPartition(partitions, func(i int) any { return value(changes[i]) })
	}
	var blockedUntil any = 0 // polls skip the partition until then
	if w.Ordered {
		blockedUntil = column(func(c *delivery.Change) any { return c.Ledger.Held() })
	}
	condition := newClause("ABS(version) = $1", column(func(c *delivery.Change) any { return c.Version }))
	if lock == unlockedRows {
		condition = g.addChecks(m, condition, w.Config, changes)
	}
	statement := m.newStatement("swap-ledgers", g.id, commaList(partitions), condition,
		column(func(c *delivery.Change) any { return c.NewVersion }),
		column(func(c *delivery.Change) any { return c.Ledger.Cursor() }),
		column(func(c *delivery.Change) any { return c.Ledger.Frontier() }),
		column(func(c *delivery.Change) any { return c.Ledger.Due() }),
		blockedUntil,
		column(func(c *delivery.Change) any { return c.Encoded }))
	return ledgerUpdate{statement: statement, changes: changes, partitions: partitions}
}

// addChecks adds to a condition that the group still has the configuration, and that the log has not become shorter. It looks for the last event that
// a change counts on, because to read the row of the partition would wait for appends.
func (g *group) addChecks(m *mysqlStore, condition clause, config string, changes []*delivery.Change) clause {
	if config != "" {
		condition = m.newStatement("and-has-config", condition, g.id, []byte(config))
	}
	for _, c := range changes {
		if c.Passed > 0 {
			condition = m.newStatement("and-has-event", condition, g.stream.id, c.Partition, c.Passed)
		}
	}
	return condition
}
