package pgstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Operators use Store.Switch to convert groups to rows after an upgrade, and back to ledgers before a rollback. For
// each group, it starts a pause (switch_pause.go), ends the leases (switch_leases.go), and converts the progress
// (ledger_convert.go).

// Layout is the format in which a group stores its progress in PostgreSQL.
type Layout string

const (
	// Rows stores one row per pending event and lets the server lease them, so that processes never wait on each
	// other's round trips.
	Rows Layout = "rows"
	// Ledgers stores one encoded value per partition. Older releases of Rheo can consume only groups in this layout.
	Ledgers Layout = "ledgers"
)

// Switch converts groups to the given layout, and returns those that it changed. If you name no groups, it converts
// them all and makes that layout the default for new groups. Rows also becomes the default once the last group has
// been converted to it.
//
// Switch a group to [Rows] once it is no longer consumed by a release that supports only [Ledgers], and switch it
// back before you roll back to such a release. Current consumers need no restart. They lose their leases, so events
// in flight are redelivered without using up an attempt.
//
// Each group is paused while its progress is copied, which takes only a moment unless a great many events are
// waiting. If the group has an ordering or a concurrency limit, running handlers get up to 5 seconds to finish. If
// one takes longer, the group stays paused until that handler's lease would have expired, even after Switch
// returns.
//
// If Switch fails, call it again to continue with the remaining groups. If the process is killed, the pause ends on
// its own.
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

// switchAll repeats until no group is left, because applications may create groups in the meantime.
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

func (p *pgStore) listGroupsToSwitch(ctx context.Context, to Layout) (groups []store.GroupName, err error) {
	err = p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(p.sql("ledger/groups_to_switch"), to == Rows).Query(func(rows pgx.Rows) (err error) {
			groups, err = pgx.CollectRows(rows, pgx.RowToStructByPos[store.GroupName])
			return err
		})
	})
	return groups, err
}

// chooseLayout sets the layout for new groups. Rows takes effect only if no group still uses ledgers.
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

// unlockedTries is how many times a switch copies optimistically. Later attempts lock first, so that frequent erasures
// can't starve the switch.
const unlockedTries = 3

// trySwitch makes one attempt to switch a group. It returns false if the group already has the layout.
func (p *pgStore) trySwitch(ctx context.Context, name store.GroupName, to Layout, pause *switchPause, locksFirst bool) (isChanged bool, err error) {
	p.streams.Delete(name.Stream) // the group may have been recreated since it was cached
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
