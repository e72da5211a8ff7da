package jobtable

import (
	"context"
	"fmt"
	"math/rand/v2"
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

// takeKeysOnMySQL finds the twin of each row, or else locks its key and gives it to the row. It takes at most [ListSize]
// rows, which must be sorted by key.
func (t *Table) takeKeysOnMySQL(ctx context.Context, tx Tx, rows []*Row, twins twinsByKey) error {
	if tx.IsUsers() {
		running, err := t.prepareKeys(ctx, tx, listWantedKeys(rows))
		if err != nil {
			return err
		}
		twins.addAll(running)
		rows = twins.dropDuplicates(rows)
	}
	if len(rows) == 0 {
		return nil
	}
	var holders []holder
	scan := func(rows Rows, h *holder) error { return rows.Scan(&h.key, &h.id) }
	read := readInto(t.newStatement("read_locked_keys", appendList(nil, listWantedKeys(rows))...), &holders, scan)
	if err := t.run(ctx, tx, Writing, t.newKeysWrite("lock_keys", rows), read); err != nil {
		return err
	}
	holders = dropOwn(holders, rows)
	held, err := t.keepHeld(ctx, tx, holders)
	if err != nil {
		return err
	}
	twins.addAll(held)
	if len(held) == len(holders) { // lock_keys has taken the other keys
		return nil
	}
	return t.run(ctx, tx, Writing, t.newKeysWrite("take_keys", twins.dropDuplicates(rows)))
}

// dropOwn leaves out the holders that are among the rows.
func dropOwn(holders []holder, rows []*Row) []holder {
	isOwn := make(map[string]bool, len(rows))
	for _, r := range rows {
		isOwn[r.ID] = true
	}
	return slices.DeleteFunc(holders, func(h holder) bool { return isOwn[h.id] })
}

func (t *Table) newKeysWrite(name string, rows []*Row) Statement {
	values := make([][]any, len(rows))
	for i, r := range rows {
		values[i] = []any{r.UniqueKey, r.ID}
	}
	return t.newMultiRow(name, ", ", values)
}

// prepareKeys creates the keys' rows where there are none, and returns the twins that are running, which need no lock.
func (t *Table) prepareKeys(ctx context.Context, tx Tx, keys []string) (running []holder, err error) {
	// Creating the rows times out if another transaction has just created and locked one of them. The others are then
	// still missing, so they get another attempt. Whatever remains is created by lock_keys.
	const attempts = 3
	var holders []holder
	for range attempts {
		var ok bool
		holders, ok = t.findHoldersBeside(ctx, tx, keys)
		missing := listMissingKeys(keys, holders)
		if !ok || len(missing) == 0 {
			break
		}
		createErr := tx.RunBeside(ctx, Writing, t.newMultiRow("create_keys", ", ", missing))
		if createErr == nil || len(missing) == 1 {
			break
		}
	}
	return t.dropReleased(ctx, tx, keepRunning(holders))
}

// listMissingKeys returns the rows of the statement create_keys.
func listMissingKeys(keys []string, holders []holder) (missing [][]any) {
	exists := make(map[string]bool, len(holders))
	for _, h := range holders {
		exists[h.key] = true
	}
	for _, key := range keys {
		if !exists[key] {
			missing = append(missing, []any{key})
		}
	}
	return missing
}

// keepHeld returns those of the jobs that still have their keys, which tx has locked.
func (t *Table) keepHeld(ctx context.Context, tx Tx, holders []holder) (held []holder, err error) {
	statement := "has_keys" // our own transactions see the latest commit
	if tx.IsUsers() && len(holders) > 0 {
		statement = "lock_holders"
		held, holders, err = t.checkHoldersBeside(ctx, tx, holders)
		if err != nil {
			return nil, err
		}
	}
	hasKey, err := t.readHasKey(ctx, tx, statement, holders)
	for _, h := range holders {
		if hasKey[h.id] {
			held = append(held, h)
		}
	}
	return held, err
}

// checkHoldersBeside is like keepHeld, but locks no job. It is unsure of those that the transaction may have changed, and
// of all if it gets no connection.
func (t *Table) checkHoldersBeside(ctx context.Context, tx Tx, holders []holder) (held, unsure []holder, err error) {
	keys := make([]string, len(holders))
	for i, h := range holders {
		keys[i] = h.key
	}
	committed, _ := t.findHoldersBeside(ctx, tx, keys)
	isFree := make(map[string]bool, len(committed)) // by ID, and without the jobs of this transaction
	for _, h := range committed {
		isFree[h.id] = !h.isHeld
	}
	for _, h := range holders {
		hasFreedKey, isCommitted := isFree[h.id]
		if isCommitted && !hasFreedKey {
			held = append(held, h)
		}
	}
	held, err = t.dropReleased(ctx, tx, held)
	for _, h := range holders {
		if !isFree[h.id] && !slices.Contains(held, h) {
			unsure = append(unsure, h)
		}
	}
	return held, unsure, err
}

// removeFreeKeys deletes the rows of MySQL's second table whose jobs have given up their keys or are gone.
func (t *Table) removeFreeKeys(ctx context.Context) error {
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

// sampleKeys runs a statement on a random part of MySQL's second table.
func (t *Table) sampleKeys(ctx context.Context, name string) ([]string, error) {
	start := fmt.Sprintf("%016x", rand.Uint64()) // a key begins with a hash
	return readValues[string](ctx, t, t.pool, name, start, ListSize/2)
}

// RemoveSomeFreeKeys is like RemoveLeftoverKeys, but also deletes the keys of finished jobs in one part of the table. Its cost
// doesn't depend on the number of keys that the table's queues hold.
func (t *Table) RemoveSomeFreeKeys(ctx context.Context) error {
	if t.dialect != MySQL {
		return nil
	}
	keys, err := t.sampleKeys(ctx, "list_nearby_free_keys")
	if err == nil {
		err = t.removeKeys(ctx, keys)
	}
	if err != nil {
		return err
	}
	return t.RemoveLeftoverKeys(ctx)
}

// RemoveLeftoverKeys deletes keys that name no job, which a transaction leaves behind if it rolls back. It looks at a random
// part of MySQL's second table, and at further ones for as long as it finds any.
func (t *Table) RemoveLeftoverKeys(ctx context.Context) error {
	for removed := int64(1); t.dialect == MySQL && removed > 0; {
		keys, err := t.sampleKeys(ctx, "list_leftover_keys")
		if err != nil || len(keys) == 0 {
			return err
		}
		removed = 0
		err = t.pool.RunLocking(ctx, func(ctx context.Context, tx Tx) error {
			unused, err := readValues[string](ctx, t, tx, "lock_unused_keys", appendList(nil, keys)...)
			if err == nil && len(unused) > 0 {
				removed, err = t.exec(ctx, tx, "remove_free_keys", appendList(nil, unused)...)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// removeKeys deletes those of the keys that are free.
func (t *Table) removeKeys(ctx context.Context, keys []string) error {
	if t.dialect != MySQL {
		return nil
	}
	_, err := t.execList(ctx, "remove_free_keys", keys)
	return err
}
