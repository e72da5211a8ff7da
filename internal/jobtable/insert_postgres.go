package jobtable

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo/internal/errkind"
)

// On PostgreSQL, a chunk of unique rows is written under a savepoint, because it may have to be undone and repeated:
//
//   - At READ COMMITTED, it locks the twins that aren't running. If one has started just before it was locked, only a
//     rollback releases the lock, which that job needs in order to finish.
//   - At the higher levels, the server refuses it if a twin has changed since the transaction's snapshot. Only another
//     connection can see such a twin.
//
// The twins found in either way are left out of the next attempt, and a chunk that keeps losing is inserted row by row.

var errTwinChanged = fmt.Errorf("%w: a job's twin has changed during the insert; try again", errkind.ErrUnavailable)

func (t *Table) insertUniqueOnPostgres(ctx context.Context, tx Tx, rows []*Row, twins twinsByKey) error {
	usesSnapshot, err := readValues[bool](ctx, t, tx, "uses_snapshot")
	if err != nil {
		return err
	}
	insert := t.insertOrLockTwins
	if slices.Contains(usesSnapshot, true) {
		insert = t.insertInSnapshot
	}
	for range maxTries {
		err := insert(ctx, tx, rows, twins)
		if !errors.Is(err, errTwinChanged) {
			return err
		}
		rows = twins.dropDuplicates(rows)
	}
	return t.insertEach(ctx, tx, rows, twins)
}

func (t *Table) insertOrLockTwins(ctx context.Context, tx Tx, rows []*Row, twins twinsByKey) error {
	holders, err := t.findHolders(ctx, tx, rows)
	if err != nil {
		return err
	}
	twins.addAll(keepRunning(holders))
	return t.WithSavepoint(ctx, tx, func() error {
		locked, err := t.addUnique(ctx, tx, "add_all_or_lock", twins.dropDuplicates(rows))
		if slices.ContainsFunc(locked, holder.isRunning) {
			return errTwinChanged
		}
		twins.addAll(locked)
		return err
	})
}

func (t *Table) insertInSnapshot(ctx context.Context, tx Tx, rows []*Row, twins twinsByKey) error {
	insertErr := t.WithSavepoint(ctx, tx, func() error {
		found, err := t.addUnique(ctx, tx, "add_all_or_skip", rows)
		twins.addAll(found)
		return err
	})
	if !t.IsSerializationFailure(insertErr) {
		return insertErr
	}
	holders, ok := t.findHoldersBeside(ctx, tx, listWantedKeys(rows))
	if !ok {
		return insertErr
	}
	holders, err := t.dropReleased(ctx, tx, holders)
	if err != nil {
		return err
	}
	twins.addAll(holders)
	return errTwinChanged
}
