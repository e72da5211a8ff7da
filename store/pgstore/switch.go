package pgstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// This file has Store.Switch, with which an operator moves consumer groups between the two layouts of their progress: to rows after an upgrade,
// and back to ledgers before a rollback. It chooses the groups, and the layout of future ones.
//
// For each group, it begins a pause (switch_pause.go), ends the leases (switch_leases.go), and converts the progress
// (ledger_convert.go).

// Layout says how a group keeps its progress in PostgreSQL.
type Layout string

const (
	// Rows keeps a row for each open event, and lets the server lease them. Processes then do not wait for each other across the network.
	Rows Layout = "rows"
	// Ledgers keeps one encoded value for each partition, as earlier releases do. Only such a group can be consumed by them.
	Ledgers Layout = "ledgers"
)

// Switch changes how groups keep their progress, and returns those that it has changed. If you name no groups, it switches all, and later
// groups begin with the same layout. They also begin in rows once the last group with ledgers is switched.
//
// Switch a group to [Rows] when no process of an earlier release consumes it. Switch it back to [Ledgers] before you roll back. Consumers of
// this release need no restart. Their leases end, so the events in flight come again, without costing an attempt.
//
// Each group pauses while its progress is copied: for a moment, or longer if very many events wait. If the group has an
// ordering or limits its handlers, these get up to 5 seconds to finish. If one needs longer, the pause lasts until its
// lease would have expired, also after Switch has returned.
//
// If Switch fails, repeat it; it continues with the groups that are left. If its process is killed, the pause ends by itself.
func (s *Store) Switch(ctx context.Context, to Layout, groups ...store.GroupName) (switched []store.GroupName, err error) {
	p := s.store
	if to != Rows && to != Ledgers {
		return nil, fmt.Errorf("%w: the layout is %q, must be %q or %q", rheo.ErrInvalid, to, Rows, Ledgers)
	}
	if err := p.checkMigrations(ctx); err != nil {
		return nil, err
	}
	if len(groups) == 0 {
		return p.switchAll(ctx, to)
	}
	for _, name := range groups {
		isChanged, err := p.switchGroup(ctx, name, to)
		if err != nil {
			return switched, err
		}
		if isChanged {
			switched = append(switched, name)
		}
	}
	if to == Rows {
		err = p.chooseLayout(ctx, Rows)
	}
	return switched, err
}

// switchAll looks again until no group is left, because programs may create groups meanwhile.
func (p *pgStore) switchAll(ctx context.Context, to Layout) (switched []store.GroupName, err error) {
	for {
		if err := p.chooseLayout(ctx, to); err != nil {
			return switched, err
		}
		others, err := p.listGroupsToSwitch(ctx, to)
		if err != nil || len(others) == 0 {
			return switched, err
		}
		for _, name := range others {
			isChanged, err := p.switchGroup(ctx, name, to)
			if err != nil && !errors.Is(err, rheo.ErrNotFound) {
				return switched, err
			}
			if isChanged {
				switched = append(switched, name)
			}
		}
	}
}

// listGroupsToSwitch returns the groups whose layout differs from to.
func (p *pgStore) listGroupsToSwitch(ctx context.Context, to Layout) (groups []store.GroupName, err error) {
	err = p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(p.sql("ledger/groups_to_switch"), to == Rows).Query(func(rows pgx.Rows) (err error) {
			groups, err = pgx.CollectRows(rows, pgx.RowToStructByPos[store.GroupName])
			return err
		})
	})
	return groups, err
}

// chooseLayout sets the layout of new groups. It sets rows only if no group has ledgers.
func (p *pgStore) chooseLayout(ctx context.Context, layout Layout) error {
	return p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) { batch.Queue(p.sql("ledger/choose_layout"), layout == Rows) })
}

func (p *pgStore) switchGroup(ctx context.Context, name store.GroupName, to Layout) (isChanged bool, err error) {
	pause := &switchPause{store: p, group: name, reason: "the group is being switched to " + string(to)}
	defer pause.end(ctx)
	for try := range maxTries {
		isChanged, err = p.trySwitch(ctx, name, to, pause, try >= unlockedTries)
		if !errors.Is(err, errProgressChanged) {
			break
		}
	}
	if err != nil {
		return false, fmt.Errorf("cannot switch group %q of stream %q to %s: %w", name.Group, name.Stream, to, err)
	}
	p.streams.Delete(name.Stream)
	p.notifyWatchers(name.Stream)
	return isChanged, nil
}

// unlockedTries is how often a switch copies without a lock. Then it locks first, or frequent erasures could starve it.
const unlockedTries = 3

// trySwitch returns false if the group has the layout already.
func (p *pgStore) trySwitch(ctx context.Context, name store.GroupName, to Layout, pause *switchPause, locksFirst bool) (isChanged bool, err error) {
	p.streams.Delete(name.Stream) // the name may mean another group by now
	g, err := p.findGroup(ctx, name.Stream, name.Group)
	if err != nil || (g.rows != nil) == (to == Rows) {
		return false, err
	}
	c := newConversion(p, g)
	err = pause.keepDuring(ctx, func() error {
		if err := c.endLeases(ctx, pause); err != nil {
			return err
		}
		return c.convertProgress(ctx, locksFirst)
	})
	return err == nil, err
}
