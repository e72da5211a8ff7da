package mysqlstore

import (
	"cmp"
	"context"
	"crypto/sha256"

	"github.com/rheo-go/rheo/store/delivery"
)

// This file builds the UPDATE that writes ledgers (a group's progress, one row per partition). One statement writes
// several, using a CASE on the partition for each column. Besides the encoded ledger, it writes the few numbers that
// polls compare.
//
// The statement skips any ledger whose version has changed. A writer that holds no locks may have relied on its cache,
// so its statement also rechecks those assumptions (addChecks). TestFetchAfterLostEvents covers these conditions.

type ledgerUpdate struct {
	statement  clause
	changes    []*delivery.Change
	partitions []int
}

// updateLedgers runs the updates, and returns errOutdated if one of them skipped a ledger.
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

// rowLock says whether the writer has held the ledgers' locks since reading them.
type rowLock int

const (
	lockedRows rowLock = iota
	unlockedRows
)

// listUpdates encodes the ledgers and returns the statements that write them: only one, unless they are very large.
func (g *group) listUpdates(m *mysqlStore, w *delivery.Write, lock rowLock) (updates []ledgerUpdate) {
	for _, c := range w.Changes {
		c.Encoded, _ = c.Ledger.MarshalBinary() // never fails
	}
	for changes := range splitBySize(w.Changes, func(c *delivery.Change) int { return len(c.Encoded) }) {
		updates = append(updates, g.newUpdate(m, w, changes, lock))
	}
	return updates
}

func (g *group) newUpdate(m *mysqlStore, w *delivery.Write, changes []*delivery.Change, lock rowLock) ledgerUpdate {
	partitions := make([]int, len(changes))
	for i, c := range changes {
		partitions[i] = c.Partition
	}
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

// addChecks extends the condition to require that the group's configuration is unchanged, and that the log hasn't lost
// events that a change relies on. It tests for the last such event itself, because reading the partition's row would
// wait for appends.
func (g *group) addChecks(m *mysqlStore, condition clause, config string, changes []*delivery.Change) clause {
	if config != "" {
		// The configuration can name keys, and passing it as a private value could add a round trip to every fetch.
		digest := sha256.Sum256([]byte(config))
		condition = m.newStatement("and-has-config", condition, g.id, digest[:])
	}
	for _, c := range changes {
		if c.Passed > 0 {
			condition = m.newStatement("and-has-event", condition, g.stream.id, c.Partition, c.Passed)
		}
	}
	return condition
}
