package mysqlstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
)

// Older releases don't know about lease rows (lease_rows.go), and would redeliver events that are acknowledged there.
// They must therefore be kept from writing the ledgers of a group in the Rows layout. They still have to read those
// ledgers, or their retention and metrics would fail for every group.
//
// Ledgers in the Rows layout have negative versions, which also tells any call that reads or swaps a ledger which
// layout it has. Older releases write positive versions, and a CHECK constraint called the guard refuses those if the
// uses_rows column is set. Only creating or switching a group writes that column. A new database is created with the
// guard, but an older one gets it on its first switch, so that no migration needs the ALTER privilege or waits for a
// backup.

// Layout determines where your transactions record their acknowledgements for a group.
type Layout string

const (
	// Rows records each acknowledgement in its own row, so that transactions do not block each other.
	Rows Layout = "rows"
	// Ledgers makes each transaction lock the group's progress for a whole partition. Older releases of Rheo can
	// consume only groups in this layout.
	Ledgers Layout = "ledgers"
)

func (l Layout) sign() int {
	if l == Rows {
		return -1
	}
	return 1
}

// nameGuard returns the constraint's quoted name. The name spells out the remedy, because it is all that an older
// release's error shows. MySQL requires it to be unique in the database, and at most 64 characters long.
func nameGuard(prefix string) string {
	return fmt.Sprintf("`upgrade this program, or run: rheo switch ledgers (%08x)`", crc32.ChecksumIEEE([]byte(prefix)))
}

// Switch converts groups to the given layout, and returns those that it changed. If you name no groups, it converts
// them all and makes that layout the default for new groups. Rows also becomes the default once the last group has
// been converted to it.
//
// A new database uses [Rows]. In an older one, switch a group once it is no longer consumed by a release that
// supports only [Ledgers], and switch it back before you roll back to such a release. The first switch in an older
// database needs the same privileges as a migration, plus ALTER.
//
// Current consumers need no restart, and keep their leases. Each group is switched in one transaction, which waits
// for any of your transactions that have called AckTx. If Switch fails, call it again to continue with the
// remaining groups.
func (s *Store) Switch(ctx context.Context, to Layout, groups ...store.GroupName) (switched []store.GroupName, err error) {
	m := s.mysql
	if to != Rows && to != Ledgers {
		return nil, fmt.Errorf("%w: the layout is %q, must be %q or %q", rheo.ErrInvalid, to, Rows, Ledgers)
	}
	if err := s.Ping(ctx); err != nil {
		return nil, err
	}
	isAll := len(groups) == 0
	if isAll {
		groups, err = m.beginSwitchOfAll(ctx, to)
		if err != nil {
			return nil, err
		}
	}
	for _, name := range groups {
		isChanged, err := m.switchGroup(ctx, name, to)
		switch {
		case isAll && errors.Is(err, rheo.ErrNotFound): // the group was deleted in the meantime
		case err != nil:
			return switched, fmt.Errorf("cannot switch group %q of stream %q to %s: %w", name.Group, name.Stream, to, err)
		case isChanged:
			switched = append(switched, name)
		}
	}
	if to == Ledgers {
		return switched, nil
	}
	left, err := m.listGroupsToSwitch(ctx, Rows)
	if err == nil && len(left) == 0 {
		_, err = m.pool.exec(ctx, "choose-rows")
	}
	return switched, err
}

// beginSwitchOfAll sets the layout for new groups, and returns the groups that still have to be switched.
func (m *mysqlStore) beginSwitchOfAll(ctx context.Context, to Layout) ([]store.GroupName, error) {
	choice := "choose-ledgers"
	if to == Rows {
		choice = "choose-rows"
		if err := m.changeSchema(ctx, m.planGuard); err != nil {
			return nil, err
		}
	}
	if _, err := m.pool.exec(ctx, choice); err != nil {
		return nil, err
	}
	// Lock every stream, to wait for any group that is still being created with the old layout.
	if _, err := m.pool.exec(ctx, "touch-streams"); err != nil {
		return nil, err
	}
	return m.listGroupsToSwitch(ctx, to)
}

func (m *mysqlStore) listGroupsToSwitch(ctx context.Context, to Layout) ([]store.GroupName, error) {
	scan := func(rows *sql.Rows, g *store.GroupName) error { return rows.Scan(&g.Stream, &g.Group) }
	return queryRows(ctx, m.pool, scan, "groups-to-switch", to.sign())
}

// planGuard is a [schemaPlan] that adds the guard. It first records Ledgers as the layout for new groups, because the
// guard's mere presence would make Rows the default.
func (m *mysqlStore) planGuard(ctx context.Context) ([]string, error) {
	_, err := queryRows(ctx, m.pool, scanNumber, "find-guard")
	if errorCode(err) == codeNoColumn {
		return []string{m.statements["choose-ledgers"], m.statements["add-guard"]}, nil
	}
	return nil, err
}

func (q *session) findNewLayout(ctx context.Context) (Layout, error) {
	var choices []int64
	_, err := queryRows(ctx, q, scanNumber, "find-guard")
	if err == nil {
		choices, err = queryRows(ctx, q, scanNumber, "find-choice-of-ledgers")
	}
	if len(choices) > 0 || errorCode(err) == codeNoColumn {
		return Ledgers, nil
	}
	return Rows, err
}

func (m *mysqlStore) switchGroup(ctx context.Context, name store.GroupName, to Layout) (isChanged bool, err error) {
	g, err := m.readGroup(ctx, name.Stream, name.Group)
	if err == nil && to == Rows {
		err = m.changeSchema(ctx, m.planGuard)
	}
	if err != nil {
		return false, err
	}
	q := &delivery.Query{Partitions: make([]int, g.stream.partitions)}
	for i := range q.Partitions {
		q.Partitions[i] = i
	}
	err = m.changeStream(ctx, g.stream, func(tx *session) error {
		s, err := g.lockLedgers(ctx, tx, noQueue, q)
		if err != nil {
			return err
		}
		isChanged = storedOf(&s.Rows[0]).inRows != (to == Rows)
		if !isChanged {
			return nil
		}
		if err := g.rewriteForSwitch(ctx, tx, s.Rows); err != nil {
			return err
		}
		_, err = tx.exec(ctx, "switch-ledgers", g.id, newTable("part", q.Partitions), to.sign())
		return err
	})
	return isChanged, err
}

// rewriteForSwitch applies all acknowledgements to the locked ledgers and gives them new versions, so that a write
// based on a cached ledger fails. Unacknowledged lease rows are marked rowSwitchedBack, which tells their transactions
// to use the ledger instead. The next switch removes any that are left.
func (g *group) rewriteForSwitch(ctx context.Context, tx *session, ledgers []delivery.Row) error {
	rows, err := g.lockAllLeaseRows(ctx, tx, ledgers)
	if err != nil {
		return err
	}
	// Leaving Ordered unset is harmless: at worst, consumers poll a blocked partition for nothing.
	w := new(delivery.Write)
	for i := range ledgers {
		c, err := delivery.NewChange(ledgers[i])
		if err != nil {
			return err
		}
		w.Changes = append(w.Changes, c)
	}
	if err := g.writeLocked(ctx, tx, oneByOne, w); err != nil {
		return err
	}
	open := slices.DeleteFunc(rows, func(r leaseRow) bool { return r.state != rowOpen })
	_, err = tx.runSteps(ctx, g.listStateChanges(tx.store, open, rowSwitchedBack))
	return err
}

func (m *mysqlStore) findDueSwitch(ctx context.Context) ([]store.Defect, error) {
	groups, err := m.listGroupsToSwitch(ctx, Rows)
	// Other checks report a missing table.
	if errorCode(err) == codeTableDenied || errorCode(err) == codeNoTable {
		return nil, nil
	}
	if err != nil || len(groups) == 0 {
		return nil, err
	}
	subject := fmt.Sprintf("the group %q of the stream %q", groups[0].Group, groups[0].Stream)
	if len(groups) > 1 {
		subject = fmt.Sprintf("%d groups, such as %q of the stream %q", len(groups), groups[0].Group, groups[0].Stream)
	}
	return []store.Defect{{
		Severity: store.SeverityWarning,
		Text:     "In " + subject + ", transactions that acknowledge events commit one after the other.",
		Remedy:   "When no process of an earlier release consumes such a group any more, call Store.Switch, or run:",
		Command:  "rheo switch rows",
	}}, nil
}
