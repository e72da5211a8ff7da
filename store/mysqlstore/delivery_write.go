package mysqlstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/delivery"
)

// This file writes ledgers (a group's progress, one row per partition), with or without locks. A swap is an UPDATE that
// compares the row's version (ledger_update.go), and changes nothing if another process got there first. A script is
// several statements in one round trip. Other writers wait for the row until the commit, so each write uses as few
// round trips as it can:
//
//	write                               sent as                             written after a conflict
//	one ledger                          one UPDATE                          nothing
//	several ledgers, if scripts work    one script (swapEach)               the other ledgers
//	anything else, e.g. dead letters    a transaction (swapInTransaction)   nothing
//	locked ledgers                      the end of their transaction        (can't conflict)
//
// A ledger must always be stored atomically with its dead letters, lease rows and waiting rows. TestRoundTrips counts
// the messages.

var errOutdated = fmt.Errorf("%w: another process has changed the ledger; try again", rheo.ErrUnavailable)

// Swap implements [delivery.Swapper].
func (g *groupStorage) Swap(ctx context.Context, w *delivery.Write) error {
	form, err := g.prepareWrite(ctx)
	if err != nil {
		return err
	}
	updates := g.group.listUpdates(g.session.store, w, unlockedRows)
	others := g.group.listBesideLedgers(g.session.store, w.Changes)
	describeWritten(w.Changes)
	hasScripts := form != oneByOne
	fitsOneUpdate := len(updates) == 1 && len(others) == 0
	if hasScripts && fitsOneUpdate && len(w.Changes) > 1 {
		err = g.swapEach(ctx, updates[0])
	} else {
		err = g.swapAll(ctx, form, w, updates, others)
	}
	// No change is marked as Written, which makes package delivery retry.
	if errors.Is(err, errOutdated) {
		return nil
	}
	g.wakeAfter(w, err)
	return err
}

// wakeAfter wakes this process's consumers if the write made events available.
func (g *groupStorage) wakeAfter(w *delivery.Write, err error) {
	if err == nil && w != nil && w.Wakes {
		g.session.store.watcher.wakeStream(g.stream.name)
	}
}

// prepareWrite creates the group's lock queues (delivery_queue.go) if necessary, and returns how scripts can be sent.
// Only the first call needs round trips.
func (g *groupStorage) prepareWrite(ctx context.Context) (scriptForm, error) {
	m := g.session.store
	if err := g.group.ensureQueues(ctx, m); err != nil {
		return unknownForm, err
	}
	return m.findScriptForm(ctx)
}

// swapAll writes all changes or none. It returns errOutdated after a conflict.
func (g *groupStorage) swapAll(ctx context.Context, form scriptForm, w *delivery.Write, updates []ledgerUpdate, others []step) (err error) {
	if len(w.Changes) == 1 && len(others) == 0 {
		err = g.session.updateLedgers(ctx, updates)
	} else {
		err = g.swapInTransaction(ctx, form, updates, others)
	}
	for _, c := range w.Changes {
		c.Written = err == nil
	}
	return err
}

// swapInTransaction handles a swap that needs several statements. It never has to remove dead letters, because only
// repairs do that, and they lock their ledgers.
func (g *groupStorage) swapInTransaction(ctx context.Context, form scriptForm, updates []ledgerUpdate, others []step) error {
	m := g.session.store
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

// listCheckedUpdate returns script steps that fail with errOutdated unless the update writes all of its ledgers.
func (g *group) listCheckedUpdate(m *mysqlStore, u ledgerUpdate) []step {
	versions := make([]int64, len(u.changes))
	for i, c := range u.changes {
		versions[i] = c.NewVersion
	}
	written := m.newStatement("locked-ledgers", g.id, newTable("part", u.partitions), newClause("ABS(l.version) IN ($1)", commaList(versions)))
	return []step{
		// Take the locks in a check step, because killAbandoned can find a blocked script only by the tag on its
		// checks.
		newCheck(g.lockedLedgers(m, noQueue, u.partitions), len(versions), errOutdated),
		{statement: u.statement},
		newCheck(written, len(versions), errOutdated),
	}
}

// swapEach writes, in one round trip, each ledger that no other process has changed. It returns errOutdated if it wrote
// no ledger at all.
func (g *groupStorage) swapEach(ctx context.Context, u ledgerUpdate) error {
	m := g.session.store
	locked := g.group.lockedLedgers(m, noQueue, u.partitions)
	versions, err := m.runScript(ctx, script{steps: []step{
		newCheck(locked, len(u.partitions), storeparts.ErrNoGroup),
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

// writeLocked writes w, which may be nil, to ledgers that tx has locked. Unless form is oneByOne, it may also commit.
func (g *group) writeLocked(ctx context.Context, tx *session, form scriptForm, w *delivery.Write) error {
	if w == nil {
		return nil
	}
	if err := g.removeDeadLetters(ctx, tx, w.Changes); err != nil {
		return err
	}
	updates := g.listUpdates(tx.store, w, lockedRows)
	others := g.listBesideLedgers(tx.store, w.Changes)
	describeWritten(w.Changes)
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

func (g *group) listBesideLedgers(m *mysqlStore, changes []*delivery.Change) []step {
	return slices.Concat(g.listLeaseChanges(m, changes), g.listWaitingChanges(m, changes), g.listNewLetters(m, changes))
}

func (q *session) writeOneByOne(ctx context.Context, updates []ledgerUpdate, others []step) error {
	if err := q.updateLedgers(ctx, updates); err != nil {
		return err
	}
	_, err := q.runSteps(ctx, others)
	return err
}
