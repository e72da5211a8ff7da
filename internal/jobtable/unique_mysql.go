package jobtable

import (
	"context"
	"slices"
)

// On MySQL, a unique index would take gap locks, so whoever wants a key locks its row in a second table, which names the
// latest job that took it. The start of a job passes that lock too, so a twin starts only after its duplicates have
// committed.
//
// In the user's transaction, two things would cause deadlocks that PostgreSQL doesn't have, so we do them on another
// connection:
//
//   - Creating the key's row. If the transaction rolled back, those that were waiting for the row would deadlock.
//   - Reading the twin's status. Only a locking read sees past the snapshot, and a running twin needs its row to finish.
//
// If no other connection is to be had, we do both in the transaction, which is still correct.

// keyState is what the second table says about a key.
type keyState struct {
	holder string // the latest job that took the key, or ""
	status string // the holder's, or "" if its row can't be seen
	isHeld bool
}

func (t *Table) takeKeyOnMySQL(ctx context.Context, tx Tx, r *Row) (twin string, err error) {
	if tx.IsUsers() {
		twin, err = t.prepareKey(ctx, tx, r.UniqueKey)
		if err != nil || twin != "" {
			return twin, err
		}
	}
	var holders []string
	read := readInto(t.newStatement("read_locked_key", r.UniqueKey), &holders, scanValue[string])
	err = t.run(ctx, tx, Writing, t.newStatement("lock_key", r.UniqueKey, r.ID), read)
	if err != nil || len(holders) == 0 || holders[0] == r.ID {
		return "", err
	}
	isHeld, err := t.holdsLockedKey(ctx, tx, r.UniqueKey, holders[0])
	if err != nil || isHeld {
		return holders[0], err
	}
	_, err = t.exec(ctx, tx, "take_key", r.UniqueKey, r.ID)
	return "", err
}

// prepareKey creates the key's row if there is none. If the twin is running, it returns the twin, which needs no lock.
func (t *Table) prepareKey(ctx context.Context, tx Tx, key string) (twin string, err error) {
	states, ok := t.readKeyBeside(ctx, tx, key)
	if !ok {
		return "", nil
	}
	if len(states) == 0 {
		_ = tx.RunBeside(ctx, Writing, t.newStatement("create_key", key)) // otherwise lock_key creates it
		return "", nil
	}
	if !states[0].isHeld || states[0].status != Running {
		return "", nil
	}
	hasLetGo, err := t.hasLetGo(ctx, tx, states[0].holder)
	if err != nil || hasLetGo {
		return "", err
	}
	return states[0].holder, nil
}

func (t *Table) readKeyBeside(ctx context.Context, tx Tx, key string) (states []keyState, ok bool) {
	scan := func(rows Rows, s *keyState) error { return rows.Scan(&s.holder, &s.status, &s.isHeld) }
	err := tx.RunBeside(ctx, Reading, readInto(t.newStatement("read_key", key), &states, scan))
	return states, err == nil
}

// hasLetGo reports whether the transaction sees the job without its key, as it does after its own CompleteTx.
func (t *Table) hasLetGo(ctx context.Context, tx Tx, id string) (bool, error) {
	hasKey, err := readValues[bool](ctx, t, tx, "has_key", id)
	return slices.Contains(hasKey, false), err
}

// holdsLockedKey reports whether the job that last took a key, which tx has locked, still has it.
func (t *Table) holdsLockedKey(ctx context.Context, tx Tx, key, holder string) (bool, error) {
	statement := "has_key" // our own transactions see the latest commit
	if tx.IsUsers() {
		statement = "lock_holder"
		states, ok := t.readKeyBeside(ctx, tx, key)
		if ok && len(states) > 0 && states[0].holder == holder { // and so it isn't a job of this transaction
			if !states[0].isHeld {
				return false, nil
			}
			hasLetGo, err := t.hasLetGo(ctx, tx, holder)
			if err != nil || !hasLetGo {
				return true, err
			}
		}
	}
	hasKey, err := readValues[bool](ctx, t, tx, statement, holder)
	return slices.Contains(hasKey, true), err
}

// RemoveFreeKeys deletes the rows of MySQL's second table whose jobs have finished.
func (t *Table) RemoveFreeKeys(ctx context.Context) error {
	if t.dialect != MySQL {
		return nil
	}
	for after := ""; ; {
		keys, err := readValues[string](ctx, t, t.pool, "list_free_keys", after, ListSize)
		if err != nil || len(keys) == 0 {
			return err
		}
		if err := t.removeKeys(ctx, keys); err != nil {
			return err
		}
		after = keys[len(keys)-1]
	}
}

// removeKeys deletes those of the keys that are free.
func (t *Table) removeKeys(ctx context.Context, keys []string) error {
	if t.dialect != MySQL {
		return nil
	}
	_, err := t.execList(ctx, "remove_free_keys", keys)
	return err
}
