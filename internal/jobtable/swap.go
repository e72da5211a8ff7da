package jobtable

import (
	"context"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
)

// If every job started and saved on its own, a hundred workers would take a hundred connections and make two hundred
// commits. Their writes therefore share one transaction, which skips locked rows, so that no job waits for another's
// lock. A write that was skipped gets a transaction of its own, in which it does wait.

// Write adds or replaces one row.
type Write struct {
	old       *Row // nil to add the row
	row       *Row
	isApplied bool
}

const firstRandomRevision = 2 // a new row has the revision 0, and an upgraded one 1

// newWrite stamps the row, which must be the caller's own copy.
func newWrite(old, row *Row) *Write {
	row.revision = firstRandomRevision + rand.Int64N(1<<62)
	row.UpdatedAt = time.Now().UnixMicro()
	return &Write{old: old, row: row}
}

// Bytes returns the size of the write's larger values.
func (w *Write) Bytes() int {
	r := w.row
	bytes := len(r.Error) + len(r.attempts)
	if w.old == nil {
		bytes += len(r.Args) + len(r.Metadata)
	}
	if r.Result != nil {
		bytes += len(*r.Result)
	}
	return bytes
}

// IsStart reports whether the write leaves its job running, as a start does.
func (w *Write) IsStart() bool { return w.row.Status == Running }

func (w *Write) chooseStatement(swap string) string {
	switch {
	case w.old == nil:
		return "add"
	case swap == "swap" && w.row.Table.dialect == Postgres:
		return w.choosePostgresSwap()
	}
	return swap
}

// listValues returns the arguments of the statement swap.
func (w *Write) listValues() []any {
	const columns = 23
	list := make(valueList, 0, columns)
	w.addValues(&list)
	return list
}

func (w *Write) addValues(to valueSink) {
	r := w.row
	to.addText(r.ID)
	to.addText(r.StreamID)
	to.addText(r.Group)
	to.addNumber(w.old.revision)
	to.addText(w.old.Status)
	to.addNumber(r.revision)
	to.addNumber(r.Version)
	to.addText(r.Status)
	to.addNumber(int64(r.Attempt))
	to.addPrivate(r.Error)
	if r.hasPrivateAttempts() {
		to.addPrivate(r.attempts)
	} else {
		to.addText(r.attempts)
	}
	result, isEncoded := encodeResult(r.Result)
	addOptional(to, result)
	to.addFlag(isEncoded)
	if r.UniqueKey != "" {
		to.addText(r.UniqueKey)
	} else {
		to.addNull()
	}
	to.addText(r.savedKey)
	to.addFlag(r.IsCancelRequested)
	to.addFlag(r.IsErased)
	to.addNumber(int64(r.Partition))
	to.addNumber(r.Sequence)
	to.addNumber(r.eventTime)
	if r.RunAt != w.old.RunAt {
		to.addNumber(r.RunAt)
	} else {
		to.addNull()
	}
	to.addNumber(r.UpdatedAt)
	addOptional(to, r.Progress)
}

func addOptional(to valueSink, private *string) {
	if private == nil {
		to.addNull()
		return
	}
	to.addPrivate(*private)
}

// encodeResult uses Base64 for a result that isn't text.
func encodeResult(result *string) (stored *string, isEncoded bool) {
	if result == nil || *result == cleanText(*result) {
		return result, false
	}
	encoded := base64.StdEncoding.EncodeToString([]byte(*result))
	return &encoded, true
}

// WriteAll makes the writes in one transaction, and skips those whose rows have changed or are locked.
func WriteAll(ctx context.Context, pool Pool, writes []*Write) error {
	return writeAll(ctx, pool, Writing, "swap", writes)
}

func writeAll(ctx context.Context, conn Conn, access Access, swap string, writes []*Write) error {
	var parts []*writePart
	for _, w := range writes {
		name := w.chooseStatement(swap)
		i := slices.IndexFunc(parts, func(p *writePart) bool { return p.table == w.row.Table && p.statement == name })
		if i < 0 {
			i = len(parts)
			parts = append(parts, &writePart{table: w.row.Table, statement: name})
		}
		parts[i].writes = append(parts[i].writes, w)
	}
	var statements []Statement
	for _, p := range parts {
		if err := p.dropOrphans(ctx, conn); err != nil {
			return err
		}
		statements = append(statements, p.listStatements()...)
	}
	if len(statements) == 0 {
		return nil
	}
	if err := parts[0].table.run(ctx, conn, access, statements...); err != nil {
		return err
	}
	for _, p := range parts {
		if err := p.noteApplied(ctx, conn); err != nil {
			return fmt.Errorf("%w: cannot find out which jobs have changed: %w", errkind.ErrAmbiguous, err)
		}
	}
	return nil
}

// writePart has the writes to one table that use the same statement.
type writePart struct {
	table     *Table
	statement string
	writes    []*Write

	changed   []int64 // the number of rows for each statement
	revisions []int64 // of the rows that PostgreSQL has swapped
}

// dropOrphans leaves out the new rows of deleted streams. Only MySQL needs this, because elsewhere the statement checks.
func (p *writePart) dropOrphans(ctx context.Context, conn Conn) error {
	if p.statement != "add" || p.table.dialect != MySQL {
		return nil
	}
	keys := make(map[string]int64)
	for _, w := range p.writes {
		if _, ok := keys[w.row.Stream]; ok {
			continue
		}
		stream, _, err := ReadStream(ctx, conn, w.row.Stream)
		if err != nil {
			return err
		}
		keys[w.row.Stream] = stream.Key
	}
	p.writes = slices.DeleteFunc(p.writes, func(w *Write) bool { return w.row.streamKey != keys[w.row.Stream] })
	return nil
}

func (p *writePart) listStatements() (statements []Statement) {
	t := p.table
	name := p.statement
	isAdd := name == "add"
	separator := " UNION ALL "
	if isAdd {
		separator = ", "
	}
	if t.dialect == Postgres && !isAdd && name != "swap_in_tx" {
		return []Statement{readInto(t.newStatement(name, listArrays(name, p.writes)...), &p.revisions, scanValue[int64])}
	}
	rows := make([][]any, len(p.writes))
	for i, w := range p.writes {
		if isAdd {
			rows[i] = w.row.listNewValues()
		} else {
			rows[i] = w.listValues()
		}
	}
	switch {
	case t.dialect == MySQL && name != "swap_in_tx":
		for some := range slices.Chunk(rows, ListSize) {
			statements = append(statements, t.newMultiRow(name, separator, some))
		}
	default:
		for _, values := range rows {
			statements = append(statements, t.newStatement(name, values...))
		}
	}
	p.changed = make([]int64, len(statements))
	for i := range statements {
		statements[i].Changed = &p.changed[i]
	}
	return statements
}

// noteApplied has to read the rows if MySQL reports that a statement has changed only some of them.
func (p *writePart) noteApplied(ctx context.Context, conn Conn) error {
	var changed int64
	for _, n := range p.changed {
		changed += n
	}
	isAll := changed == int64(len(p.writes))
	hasOneEach := len(p.changed) == len(p.writes)
	if changed > 0 && !isAll && !hasOneEach {
		for some := range slices.Chunk(p.writes, ListSize) {
			ids := make([]string, len(some))
			for i, w := range some {
				ids[i] = w.row.ID
			}
			revisions, err := readValues[int64](ctx, p.table, conn, "list_revisions", appendList(nil, ids)...)
			if err != nil {
				return err
			}
			p.revisions = append(p.revisions, revisions...)
		}
	}
	slices.Sort(p.revisions)
	for i, w := range p.writes {
		_, isListed := slices.BinarySearch(p.revisions, w.row.revision)
		w.isApplied = isAll || isListed || hasOneEach && p.changed[i] > 0
	}
	return nil
}

// TrySwap replaces old with row, unless the stored row has changed or is locked. The row must not take a unique key.
func (t *Table) TrySwap(ctx context.Context, old, row *Row) (isSwapped bool, err error) {
	w := newWrite(old, row)
	if err := t.pool.Share(ctx, w); err != nil {
		return false, err
	}
	return w.isApplied, nil
}

// Swap is like TrySwap, but waits for locks. If the row needs a unique key that another job has, Swap changes nothing
// and returns that twin's ID.
func (t *Table) Swap(ctx context.Context, old, row *Row) (isSwapped bool, twin string, err error) {
	if !takesKey(old, row) {
		isSwapped, err = t.TrySwap(ctx, old, row)
		if isSwapped || err != nil {
			return isSwapped, "", err
		}
	}
	for range maxTries {
		err = t.pool.RunLocking(ctx, func(ctx context.Context, tx Tx) (err error) {
			isSwapped, twin, err = t.SwapInTx(ctx, tx, old, row)
			return err
		})
		if !isKeyTaken(err) {
			break
		}
	}
	return isSwapped && err == nil, twin, err
}

func takesKey(old, row *Row) bool { return row.UniqueKey != "" && old.UniqueKey == "" }

// SwapInTx is like Swap, in a transaction.
func (t *Table) SwapInTx(ctx context.Context, tx Tx, old, row *Row) (isSwapped bool, twin string, err error) {
	// On MySQL, a duplicate delays the start of its twin by locking only the key.
	awaitsKey := t.dialect == MySQL && row.UniqueKey != "" && row.Status == Running && old.Status != Running
	if takesKey(old, row) || awaitsKey {
		twin, err = t.takeKey(ctx, tx, row)
		if err != nil || twin != "" {
			return false, twin, err
		}
	}
	w := newWrite(old, row)
	err = writeAll(ctx, tx, WritingIfOpen, "swap_in_tx", []*Write{w})
	return w.isApplied, "", err
}

// CompleteInTx is like SwapInTx for a job that has succeeded, and whose row is as its start has left it.
func (t *Table) CompleteInTx(ctx context.Context, tx Tx, old, row *Row) (isSwapped bool, err error) {
	if t.dialect != Postgres {
		isSwapped, _, err = t.SwapInTx(ctx, tx, old, row)
		return isSwapped, err
	}
	newWrite(old, row)
	result, isEncoded := encodeResult(row.Result)
	var revisions []int64
	statement := t.newStatement("complete", row.ID, old.revision, row.revision, row.Error, row.attempts, result, isEncoded, row.Progress,
		row.UpdatedAt, nullIfEmpty(row.UniqueKey))
	if err := t.run(ctx, tx, Writing, readInto(statement, &revisions, scanValue[int64])); err != nil || len(revisions) == 0 {
		return false, err
	}
	if revisions[0] != row.revision { // the row had been removed
		return false, t.Remove(ctx, tx, []string{row.ID})
	}
	return true, nil
}

// EditLocked locks a row and edits it. It returns the row as it is afterwards, or nil if the stream has no such row.
func (t *Table) EditLocked(ctx context.Context, streamID, id string, edit Edit) (row *Row, isEdited bool, err error) {
	var found *Row
	var isFoundEdited bool
	err = t.pool.RunLocking(ctx, func(ctx context.Context, tx Tx) (err error) {
		found, isFoundEdited, err = t.EditInTx(ctx, tx, streamID, id, edit)
		return err
	})
	if err != nil {
		return nil, false, err
	}
	return found, isFoundEdited, nil
}

var errTxEnded = fmt.Errorf("%w: the server has already ended the transaction, probably after a deadlock; "+
	"check the error of each statement, roll back, and try again", errkind.ErrUnavailable)

// EditInTx is like EditLocked, in a transaction.
func (t *Table) EditInTx(ctx context.Context, tx Tx, streamID, id string, edit Edit) (row *Row, isEdited bool, err error) {
	rows, err := t.readRows(ctx, tx, State, "lock", id)
	if err != nil || len(rows) == 0 || rows[0].StreamID != streamID {
		return nil, false, err
	}
	edited := *rows[0]
	if !edit(&edited) {
		return rows[0], false, nil
	}
	isSwapped, err := t.swapWithKeyIfFree(ctx, tx, rows[0], &edited)
	if err == nil && !isSwapped { // although we hold the lock
		err = errTxEnded
	}
	return &edited, err == nil, err
}

// swapWithKeyIfFree is like SwapInTx, but saves the row without the key that it asks for if a twin has that.
func (t *Table) swapWithKeyIfFree(ctx context.Context, tx Tx, old, row *Row) (isSwapped bool, err error) {
	if takesKey(old, row) {
		var twin string
		err = t.WithSavepoint(ctx, tx, func() (err error) {
			isSwapped, twin, err = t.SwapInTx(ctx, tx, old, row)
			return err
		})
		if twin == "" && !isKeyTaken(err) && !t.IsSerializationFailure(err) {
			return isSwapped, err
		}
		row.UniqueKey = ""
	}
	isSwapped, _, err = t.SwapInTx(ctx, tx, old, row)
	return isSwapped, err
}

// WithSavepoint undoes what work has done if it fails, so that the user's transaction stays usable. Only PostgreSQL
// needs that.
func (t *Table) WithSavepoint(ctx context.Context, tx Tx, work func() error) error {
	if t.dialect != Postgres {
		return work()
	}
	if _, err := t.exec(ctx, tx, "savepoint"); err != nil {
		return err
	}
	workErr := work()
	if workErr != nil {
		if _, err := t.exec(ctx, tx, "rollback_to_savepoint"); err != nil {
			return workErr
		}
	}
	if _, err := t.exec(ctx, tx, "release_savepoint"); err != nil {
		return err
	}
	return workErr
}
