package jobtable

import (
	"cmp"
	"context"
	"encoding/json"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Many rows are inserted in chunks, each of which takes a few statements. Unique rows are sorted by key first, so that two
// transactions with overlapping keys take their locks in the same order and can't deadlock.

// NewIDsMarker is implemented by the transaction that package jobs passes to an append for events that it has validated, and
// whose generated IDs have never been appended, so that they need no check for conflicts.
type NewIDsMarker interface{ MarkNewIDs() }

// twinsByKey has the ID of the twin for each unique key that another job holds.
type twinsByKey map[string]string

// InsertAll is like Insert for rows whose IDs and unique keys all differ, and returns an ID for each. After an error,
// some of the rows may have been added.
func (t *Table) InsertAll(ctx context.Context, tx Tx, rows []*Row) (ids []string, err error) {
	twins := make(twinsByKey)
	if len(rows) == 1 {
		err = t.insertEach(ctx, tx, rows, twins)
	} else {
		err = t.insertTogether(ctx, tx, rows, twins)
	}
	if err != nil {
		return nil, err
	}
	ids = make([]string, len(rows))
	for i, r := range rows {
		ids[i] = cmp.Or(twins[r.UniqueKey], r.ID)
	}
	return ids, nil
}

func (t *Table) insertEach(ctx context.Context, tx Tx, rows []*Row, twins twinsByKey) error {
	for _, r := range rows {
		id, err := t.Insert(ctx, tx, r)
		if err != nil {
			return err
		}
		if id != r.ID {
			twins[r.UniqueKey] = id
		}
	}
	return nil
}

func (t *Table) insertTogether(ctx context.Context, tx Tx, rows []*Row, twins twinsByKey) error {
	var ordinary, unique []*Row
	now := time.Now().UnixMicro()
	for _, r := range rows {
		r.UpdatedAt = now
		if r.UniqueKey == "" {
			ordinary = append(ordinary, r)
		} else {
			unique = append(unique, r)
		}
	}
	for some := range splitRows(ordinary) {
		if err := t.addRows(ctx, tx, some); err != nil {
			return err
		}
	}
	slices.SortFunc(unique, func(a, b *Row) int { return strings.Compare(a.UniqueKey, b.UniqueKey) })
	for some := range splitRows(unique) {
		if err := t.insertUnique(ctx, tx, some, twins); err != nil {
			return err
		}
	}
	return checkStreams(ctx, tx, rows) // last, so that it also notices a deletion during the call
}

// splitRows yields chunks of new rows that fit into a statement on every server.
func splitRows(rows []*Row) iter.Seq[[]*Row] {
	writes := make([]*Write, len(rows))
	for i, r := range rows {
		writes[i] = &Write{row: r}
	}
	return func(yield func([]*Row) bool) {
		rest := rows
		for some := range splitWrites(writes) {
			if !yield(rest[:len(some)]) {
				return
			}
			rest = rest[len(some):]
		}
	}
}

func checkStreams(ctx context.Context, tx Tx, rows []*Row) error {
	isChecked := make(map[string]bool)
	for _, r := range rows {
		if isChecked[r.Stream] {
			continue
		}
		isChecked[r.Stream] = true
		if err := checkStream(ctx, tx, r); err != nil {
			return err
		}
	}
	return nil
}

// addRows writes rows that can't conflict.
func (t *Table) addRows(ctx context.Context, tx Tx, rows []*Row) error {
	if len(rows) == 0 {
		return nil
	}
	return t.run(ctx, tx, Writing, t.newInsert("add_all", rows))
}

// newInsert returns a statement of insert.sql for rows that come from [Table.NewRow]. MySQL has no unique index, and so needs
// only one kind of statement.
func (t *Table) newInsert(name string, rows []*Row) Statement {
	if t.dialect != MySQL {
		return t.newStatement(name, encodeRows(rows), rows[0].UpdatedAt)
	}
	values := make([][]any, len(rows))
	for i, r := range rows {
		values[i] = r.listNewValues()
	}
	return t.newMultiRow("add", ", ", values)
}

// encodeRows writes the numbers as strings, which PostgreSQL parses faster.
func encodeRows(rows []*Row) string {
	values := make([][]string, len(rows))
	for i, r := range rows {
		values[i] = []string{
			r.ID, r.StreamID, r.Stream, r.Group, r.Type, r.Key, r.eventID, r.Args, r.Metadata, r.Status, r.UniqueKey,
			strconv.FormatInt(r.eventTime, 10), strconv.FormatInt(r.RunAt, 10), r.queueID, r.BatchID, r.savedKey,
		}
	}
	return encodeList(values)
}

func encodeList[T string | []string](values []T) string {
	encoded, _ := json.Marshal(values) // strings can always be encoded
	return string(encoded)
}

func (t *Table) insertUnique(ctx context.Context, tx Tx, rows []*Row, twins twinsByKey) error {
	switch t.dialect {
	case Postgres:
		return t.insertUniqueOnPostgres(ctx, tx, rows, twins)
	case MySQL:
		if err := t.takeKeysOnMySQL(ctx, tx, rows, twins); err != nil {
			return err
		}
		return t.addRows(ctx, tx, twins.dropDuplicates(rows))
	}
	holders, err := t.addUnique(ctx, tx, "add_all_or_skip", rows)
	twins.addAll(holders)
	return err
}

// holder is the job that last took a unique key.
type holder struct {
	key    string
	id     string // "" if no job has had the key
	status string // "" if the job's row can't be seen
	isHeld bool   // the job still has the key
}

func scanHolder(rows Rows, h *holder) error { return rows.Scan(&h.key, &h.id, &h.status, &h.isHeld) }

func (h holder) isRunning() bool { return h.isHeld && h.status == Running }

// addUnique lets the unique index refuse the duplicates, and returns their twins.
func (t *Table) addUnique(ctx context.Context, tx Tx, name string, rows []*Row) (twins []holder, err error) {
	if len(rows) == 0 {
		return nil, nil
	}
	var addedIDs []string
	err = t.run(ctx, tx, Writing, readInto(t.newInsert(name, rows), &addedIDs, scanValue[string]))
	if err != nil || len(addedIDs) == len(rows) {
		return nil, err
	}
	// Look up only the refused rows, because an old snapshot may show a finished job with the key of an added one.
	refused := slices.DeleteFunc(slices.Clone(rows), func(r *Row) bool { return slices.Contains(addedIDs, r.ID) })
	twins, err = t.findHolders(ctx, tx, refused)
	if err == nil && len(twins) < len(refused) {
		return nil, errTwinChanged
	}
	return twins, err
}

func (t *Table) findHolders(ctx context.Context, tx Tx, rows []*Row) (holders []holder, err error) {
	err = t.run(ctx, tx, Reading, t.newHoldersQuery(listWantedKeys(rows), &holders))
	return holders, err
}

func (t *Table) newHoldersQuery(keys []string, holders *[]holder) Statement {
	if t.dialect == MySQL {
		return readInto(t.newStatement("find_holders", appendList(nil, keys)...), holders, scanHolder)
	}
	return readInto(t.newStatement("find_holders", encodeList(keys)), holders, scanHolder)
}

// findHoldersBeside sees the latest commits, but not what the transaction has written. It returns false if it fails, which
// usually means that no other connection is to be had.
func (t *Table) findHoldersBeside(ctx context.Context, tx Tx, keys []string) (holders []holder, ok bool) {
	if err := tx.RunBeside(ctx, Reading, t.newHoldersQuery(keys, &holders)); err != nil {
		return nil, false
	}
	return holders, true
}

// dropReleased leaves out the holders that the transaction sees without their keys, as it does after its own CompleteTx.
func (t *Table) dropReleased(ctx context.Context, tx Tx, holders []holder) ([]holder, error) {
	hasKey, err := t.readHasKey(ctx, tx, "has_keys", holders)
	isReleased := func(h holder) bool {
		isHeld, isSeen := hasKey[h.id]
		return isSeen && !isHeld
	}
	return slices.DeleteFunc(holders, isReleased), err
}

// readHasKey returns, by ID, whether each holder whose row it finds still has a key.
func (t *Table) readHasKey(ctx context.Context, tx Tx, name string, holders []holder) (map[string]bool, error) {
	if len(holders) == 0 {
		return nil, nil
	}
	ids := make([]string, len(holders))
	for i, h := range holders {
		ids[i] = h.id
	}
	var found []holder
	scan := func(rows Rows, h *holder) error { return rows.Scan(&h.id, &h.isHeld) }
	err := t.run(ctx, tx, Reading, readInto(t.newStatement(name, appendList(nil, ids)...), &found, scan))
	hasKey := make(map[string]bool, len(found))
	for _, h := range found {
		hasKey[h.id] = h.isHeld
	}
	return hasKey, err
}

func listWantedKeys(rows []*Row) []string {
	keys := make([]string, len(rows))
	for i, r := range rows {
		keys[i] = r.UniqueKey
	}
	return keys
}

func (twins twinsByKey) addAll(holders []holder) {
	for _, h := range holders {
		twins[h.key] = h.id
	}
}

// dropDuplicates returns the rows that have no known twin.
func (twins twinsByKey) dropDuplicates(rows []*Row) []*Row {
	return slices.DeleteFunc(slices.Clone(rows), func(r *Row) bool { return twins[r.UniqueKey] != "" })
}

func keepRunning(holders []holder) []holder {
	return slices.DeleteFunc(slices.Clone(holders), func(h holder) bool { return !h.isRunning() })
}
