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
	form, err := g.prepareWrite(ctx)
	if err != nil {
		return err
	}
	updates := g.group.listUpdates(g.session.store, w, true)
	if form != oneByOne && len(w.Changes) > 1 && len(updates) == 1 && changesOnlyLedgers(w) {
		err = g.swapEach(ctx, updates[0])
	} else {
		err = g.swapAll(ctx, form, w, updates)
	}
	if errors.Is(err, errOutdated) {
		return nil
	}
	g.wakeAfter(w, err)
	return err
}

// prepareWrite returns the form in which a write travels. It needs round trips only the first time.
func (g *groupStorage) prepareWrite(ctx context.Context) (scriptForm, error) {
	m := g.session.store
	if err := g.group.ensureQueues(ctx, m); err != nil {
		return unknownForm, err
	}
	return m.findScriptForm(ctx)
}

func changesOnlyLedgers(w *delivery.Write) bool {
	return !slices.ContainsFunc(w.Changes, func(c *delivery.Change) bool { return len(c.Rejected) > 0 || c.Waiting != nil })
}

// swapAll writes all changes, or none and returns errOutdated.
func (g *groupStorage) swapAll(ctx context.Context, form scriptForm, w *delivery.Write, updates []ledgerUpdate) (err error) {
	if len(w.Changes) == 1 && changesOnlyLedgers(w) {
		err = g.session.updateLedgers(ctx, updates)
	} else {
		err = g.swapInTransaction(ctx, form, w, updates)
	}
	for _, c := range w.Changes {
		c.Written = err == nil
	}
	return err
}

// swapInTransaction is swapAll for a write that needs several statements. It removes no dead letters: only repairs do that, and they lock.
func (g *groupStorage) swapInTransaction(ctx context.Context, form scriptForm, w *delivery.Write, updates []ledgerUpdate) error {
	m := g.session.store
	others := g.group.listBesideLedgers(m, w.Changes)
	if form != oneByOne {
		var steps []step
		for _, u := range updates {
			steps = append(steps, g.group.listCheckedUpdate(m, u)...)
		}
		_, err := m.runScript(ctx, script{steps: append(steps, others...)})
		if !errors.Is(err, errTooLarge) {
			return err
		}
	}
	return m.runTransaction(ctx, anyLevel, func(tx *session) error { return tx.writeOneByOne(ctx, updates, others) })
}

// listCheckedUpdate returns steps that end a script with errOutdated if the update leaves out a ledger.
func (g *group) listCheckedUpdate(m *mysqlStore, u ledgerUpdate) []step {
	versions := make([]int64, len(u.changes))
	for i, c := range u.changes {
		versions[i] = c.NewVersion
	}
	written := m.newStatement("locked-ledgers", g.id, newTable("part", u.partitions), newClause("l.version IN ($1)", commaList(versions)))
	return []step{
		newCheck(g.lockedLedgers(m, noQueue, u.partitions), len(versions), errOutdated), // only a check has the tag for killAbandoned
		{statement: u.statement},
		newCheck(written, len(versions), errOutdated),
	}
}

// swapEach writes the ledgers that nobody else has changed, in one round trip. It returns errOutdated if there are none.
func (g *groupStorage) swapEach(ctx context.Context, u ledgerUpdate) error {
	m := g.session.store
	locked := g.group.lockedLedgers(m, noQueue, u.partitions)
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

// writeLocked writes changes whose ledgers the transaction has locked, if there are any. Unless the form is oneByOne, it may also commit.
func (g *group) writeLocked(ctx context.Context, tx *session, form scriptForm, w *delivery.Write) error {
	if w == nil {
		return nil
	}
	if err := g.removeDeadLetters(ctx, tx, w.Changes); err != nil {
		return err
	}
	updates := g.listUpdates(tx.store, w, false)
	others := g.listBesideLedgers(tx.store, w.Changes)
	if form != oneByOne {
		var steps []step
		for _, u := range updates {
			steps = append(steps, step{statement: u.statement})
		}
		_, err := tx.sendScript(ctx, form, script{steps: append(steps, others...)})
		if !errors.Is(err, errTooLarge) {
			return err
		}
	}
	return tx.writeOneByOne(ctx, updates, others)
}

// listBesideLedgers returns the statements that write the waiting rows and the new dead letters of changes.
func (g *group) listBesideLedgers(m *mysqlStore, changes []*delivery.Change) []step {
	return append(g.listWaitingChanges(m, changes), g.listNewLetters(m, changes)...)
}

// writeOneByOne writes ledgers, and then runs the other steps.
func (q *session) writeOneByOne(ctx context.Context, updates []ledgerUpdate, others []step) error {
	if err := q.updateLedgers(ctx, updates); err != nil {
		return err
	}
	_, err := q.runSteps(ctx, others)
	return err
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
