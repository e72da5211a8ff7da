package mysqlstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file writes ledgers. A swap is an UPDATE with "WHERE version = 4711". If that changes no row, another process was faster.
//
// Other processes wait for the row until the commit. So if the server takes scripts, the UPDATE and the commit travel together.

var errOutdated = fmt.Errorf("%w: another process has changed the ledger; try again", rheo.ErrUnavailable)

// Swap implements [delivery.Swapper].
func (g *groupStorage) Swap(ctx context.Context, w *delivery.Write) error {
	form, err := g.session.store.findScriptForm(ctx)
	if err != nil {
		return err
	}
	updates := g.group.listUpdates(g.session.store, w, true)
	if form != oneByOne && len(w.Changes) > 1 && len(updates) == 1 && changesOnlyLedgers(w) {
		err = g.swapEach(ctx, updates[0])
	} else {
		err = g.swapAll(ctx, w, updates)
	}
	if errors.Is(err, errOutdated) {
		return nil
	}
	g.wakeAfter(w, err)
	return err
}

func changesOnlyLedgers(w *delivery.Write) bool {
	return !slices.ContainsFunc(w.Changes, func(c *delivery.Change) bool { return len(c.Rejected) > 0 || c.Waiting != nil })
}

// swapAll writes all changes, or none and returns errOutdated.
func (g *groupStorage) swapAll(ctx context.Context, w *delivery.Write, updates []ledgerUpdate) (err error) {
	write := func(q *session) error {
		if err := q.updateLedgers(ctx, updates); err != nil {
			return err
		}
		return g.group.writeBesideLedgers(ctx, q, w.Changes)
	}
	if len(w.Changes) == 1 && changesOnlyLedgers(w) {
		err = write(g.session)
	} else {
		err = g.session.store.runTransaction(ctx, anyLevel, write)
	}
	for _, c := range w.Changes {
		c.Written = err == nil
	}
	return err
}

// swapEach writes the ledgers that nobody else has changed, in one round trip. It returns errOutdated if there are none.
func (g *groupStorage) swapEach(ctx context.Context, u ledgerUpdate) error {
	m := g.session.store
	locked := m.newStatement("locked-ledgers", g.group.id, commaList(u.partitions))
	versions, err := m.runScript(ctx, script{steps: []step{
		newCheck(locked, len(u.partitions), storekit.ErrNoGroup),
		{statement: u.statement},
		{statement: m.newStatement("versions", locked), isQuery: true},
	}})
	if err != nil {
		return err
	}
	for _, c := range u.changes {
		c.Written = slices.Contains(versions, c.NewVersion)
	}
	if !slices.ContainsFunc(u.changes, func(c *delivery.Change) bool { return c.Written }) {
		return errOutdated
	}
	return nil
}

// writeLocked writes changes whose ledgers the transaction has locked. Unless the form is oneByOne, it may also commit.
func (g *group) writeLocked(ctx context.Context, tx *session, form scriptForm, w *delivery.Write) error {
	if err := g.writeBesideLedgers(ctx, tx, w.Changes); err != nil {
		return err
	}
	updates := g.listUpdates(tx.store, w, false)
	if form == oneByOne || len(updates) != 1 {
		return tx.updateLedgers(ctx, updates)
	}
	_, err := tx.sendScript(ctx, form, script{steps: []step{{statement: updates[0].statement}}})
	return err
}

// writeBesideLedgers writes the waiting rows and dead letters of changes.
func (g *group) writeBesideLedgers(ctx context.Context, q *session, changes []*delivery.Change) error {
	if err := g.writeWaiting(ctx, q, changes); err != nil {
		return err
	}
	if err := g.removeDeadLetters(ctx, q, changes); err != nil {
		return err
	}
	return g.addDeadLetters(ctx, q, changes)
}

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

// listUpdates returns the statements that write ledgers. That is one, unless they are very large. A statement leaves out a ledger that has
// another version. If checks is true, it writes nothing if the configuration has changed, or the log has become shorter.
func (g *group) listUpdates(m *mysqlStore, w *delivery.Write, checks bool) (updates []ledgerUpdate) {
	for _, c := range w.Changes {
		c.Encoded, _ = c.Ledger.MarshalBinary() // it never fails
	}
	for some := range splitBySize(w.Changes, func(c *delivery.Change) int { return len(c.Encoded) }) {
		partitions := make([]int, len(some))
		for i, c := range some {
			partitions[i] = c.Partition
		}
		each := func(value func(*delivery.Change) any) any {
			return byPartition(partitions, func(i int) any { return value(some[i]) })
		}
		var heldUntil any = 0
		if w.Ordered {
			heldUntil = each(func(c *delivery.Change) any { return c.Ledger.Held() })
		}
		isUnchanged := newClause("version = $1", each(func(c *delivery.Change) any { return c.Version }))
		if checks {
			isUnchanged = g.addChecks(m, isUnchanged, w.Config, some)
		}
		statement := m.newStatement("swap-ledgers", g.id, commaList(partitions), isUnchanged,
			each(func(c *delivery.Change) any { return c.NewVersion }),
			each(func(c *delivery.Change) any { return c.Ledger.Cursor() }),
			each(func(c *delivery.Change) any { return c.Ledger.Frontier() }),
			each(func(c *delivery.Change) any { return c.Ledger.Due() }),
			heldUntil,
			each(func(c *delivery.Change) any { return c.Encoded }))
		updates = append(updates, ledgerUpdate{statement: statement, changes: some, partitions: partitions})
	}
	return updates
}

// addChecks looks for the last event that a change counts on, because to read the row of the partition would wait for appends.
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
