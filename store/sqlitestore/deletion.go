package sqlitestore

import (
	"context"
	"errors"
	"maps"
	"math"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// A write transaction blocks all other writers, including the user's, so a deletion works in short steps. The first
// step renames the stream or group, which hides it from every call. Later steps remove its rows, 250 at a time. If they
// are interrupted, any later deletion or Trim resumes the work.

// DeleteStream implements [rheo.Store]. The first step frees the name and removes the few rows for partitions and group
// progress, so that calls with a cached stream fail too. Later steps remove the events and dead letters.
func (s *sqliteStore) DeleteStream(ctx context.Context, name string) error {
	st, err := s.readStream(ctx, name)
	return s.deleteInSteps(ctx, name, err, func(ctx context.Context, tx *transaction) error {
		deleted, err := tx.write(ctx, "delete-stream", st.id)
		if err != nil {
			return err
		}
		if deleted == 0 {
			return storeparts.ErrNoStream
		}
		groups, err := st.readGroups(ctx, tx.session, "groups")
		for i := 0; i < len(groups) && err == nil; i++ {
			err = tx.deleteGroup(ctx, groups[i])
		}
		if err != nil {
			return err
		}
		_, err = tx.write(ctx, "delete-partitions", st.id)
		s.signalAvailable(tx, st) // wake consumers so that they notice the deletion
		return err
	})
}

// DeleteGroup implements [rheo.Store].
func (s *sqliteStore) DeleteGroup(ctx context.Context, stream, name string) error {
	g, err := s.readGroup(ctx, stream, name)
	return s.deleteInSteps(ctx, stream, err, func(ctx context.Context, tx *transaction) error {
		s.signalAvailable(tx, g.stream) // wake consumers so that they notice the deletion
		return tx.deleteGroup(ctx, g)
	})
}

// deleteGroup frees the group's name and removes its progress.
func (t *transaction) deleteGroup(ctx context.Context, g *group) error {
	deleted, err := t.write(ctx, "delete-group", g.id)
	if err != nil {
		return err
	}
	if deleted == 0 {
		return storeparts.ErrNoGroup
	}
	maps.DeleteFunc(t.cache, func(key ledgerKey, _ cachedLedger) bool { return key.group == g.id })
	_, err = t.write(ctx, "delete-ledgers", g.id)
	return err
}

// deleteInSteps runs first, and then cleans up after all deletions so far. The notFound argument is the error from
// looking up the target. If the target didn't exist, deleteInSteps only finishes earlier deletions.
func (s *sqliteStore) deleteInSteps(
	ctx context.Context, stream string, notFound error, first func(ctx context.Context, tx *transaction) error,
) error {
	c := &removal{store: s}
	err := notFound
	if err == nil {
		defer s.catalog.Load().streams.Delete(stream)
		err = c.runStep(ctx, first)
	}
	if err != nil && !errors.Is(err, rheo.ErrNotFound) {
		return err
	}
	if err := c.removeDeleted(ctx, math.MaxInt); err != nil {
		return c.explainError(err)
	}
	if err := s.orphans.RemoveAll(ctx, c); err != nil {
		return c.explainError(err)
	}
	return err
}

// removeDeleted removes the data of deleted streams and groups, in at most maxSteps transactions.
func (c *removal) removeDeleted(ctx context.Context, maxSteps int) error {
	for range maxSteps {
		var remains bool // check with a read first, because the write lock is expensive
		if _, err := c.store.session.queryRow(ctx, "has-deleted", []any{&remains}); err != nil || !remains {
			return err
		}
		if err := c.runStep(ctx, removeDeleted); err != nil {
			return err
		}
	}
	return nil
}

func removeDeleted(ctx context.Context, tx *transaction) error {
	for _, name := range []string{"remove-deleted-events", "remove-deleted-letters", "remove-deleted-scheduled", "remove-deleted-limits"} {
		if n, err := tx.write(ctx, name, stepSize); err != nil || n == stepSize {
			return err
		}
	}
	// These statements spare the row with the highest ID, so that SQLite can't reuse an ID that a process still has
	// cached.
	for _, name := range []string{"remove-deleted-streams", "remove-deleted-groups"} {
		if _, err := tx.write(ctx, name); err != nil {
			return err
		}
	}
	return nil
}
