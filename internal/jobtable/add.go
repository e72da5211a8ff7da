package jobtable

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/dberr"
	"github.com/rheo-go/rheo/internal/errkind"
)

// A unique job keeps out its twins for as long as its column unique_key is set. On PostgreSQL and SQLite, a unique
// index allows one holder. MySQL works differently (unique_mysql.go).

// maxTries limits the attempts of a step that keeps losing against concurrent ones.
const maxTries = 8

// ErrStreamChanged means that a row wasn't added, because its stream has been deleted.
var ErrStreamChanged = fmt.Errorf("%w: the stream was deleted", errkind.ErrNotFound)

var errKeyBusy = fmt.Errorf("%w: other transactions keep taking and releasing the job's key; try again", errkind.ErrUnavailable)

// Insert adds a row whose ID is new, and returns that ID or the twin's.
func (t *Table) Insert(ctx context.Context, tx Tx, r *Row) (id string, err error) {
	r.UpdatedAt = time.Now().UnixMicro()
	insert := t.insertOrFindTwin
	if r.IsUnique && t.dialect == Postgres {
		insert = t.insertOnPostgres
	}
	for range maxTries { // the twin can change between two statements
		id, err = insert(ctx, tx, r)
		if err != nil || id != "" {
			return id, err
		}
		if err := checkStream(ctx, tx, r); err != nil {
			return "", err
		}
	}
	return "", errKeyBusy
}

func checkStream(ctx context.Context, conn Conn, r *Row) error {
	stream, _, err := ReadStream(ctx, conn, r.Stream)
	if err == nil && stream.Key != r.streamKey {
		return ErrStreamChanged
	}
	return err
}

// Remove undoes the insert of those of the rows that exist.
func (t *Table) Remove(ctx context.Context, tx Tx, ids []string) error {
	for some := range slices.Chunk(ids, ListSize) {
		if _, err := t.exec(ctx, tx, "remove", appendList(nil, some)...); err != nil {
			return err
		}
	}
	return nil
}

func (t *Table) insertOrFindTwin(ctx context.Context, tx Tx, r *Row) (id string, err error) {
	isAdded, twin, err := t.addInTx(ctx, tx, &Write{row: r})
	if isAdded {
		return r.ID, err
	}
	return twin, err
}

// addInTx adds a row unless its ID exists, its stream is gone, or a twin holds its key. It returns that twin's ID.
func (t *Table) addInTx(ctx context.Context, tx Tx, w *Write) (isAdded bool, twin string, err error) {
	isUnique := w.row.UniqueKey != ""
	if isUnique && t.dialect == MySQL {
		twin, err = t.takeKey(ctx, tx, w.row)
		if err != nil || twin != "" {
			return false, twin, err
		}
	}
	err = writeAll(ctx, tx, Writing, "", []*Write{w})
	if err != nil || w.isApplied || !isUnique || t.dialect == MySQL {
		return w.isApplied, "", err
	}
	twin, err = t.takeKey(ctx, tx, w.row)
	return false, twin, err
}

// takeKey returns the twin that holds r's key. If there is none, the caller can give r the key in the same transaction:
// on MySQL the key stays locked, and elsewhere the unique index decides a race.
func (t *Table) takeKey(ctx context.Context, tx Tx, r *Row) (twin string, err error) {
	if t.dialect == MySQL {
		twins := make(twinsByKey)
		err = t.takeKeysOnMySQL(ctx, tx, []*Row{r}, twins)
		return twins[r.UniqueKey], err
	}
	ids, err := readValues[string](ctx, t, tx, "find_holder", r.UniqueKey)
	if len(ids) == 0 || ids[0] == r.ID {
		return "", err
	}
	return ids[0], err
}

// isKeyTaken reports whether PostgreSQL's unique index has refused a write.
func isKeyTaken(err error) bool {
	const uniqueViolation = "23505"
	return dberr.FindSQLState(err) == uniqueViolation
}

// IsSerializationFailure reports whether PostgreSQL has refused a statement because a row has changed since the
// transaction's snapshot.
func (t *Table) IsSerializationFailure(err error) bool {
	const serializationFailure = "40001"
	return t.dialect == Postgres && dberr.FindSQLState(err) == serializationFailure
}

// insertOnPostgres needs one statement at READ COMMITTED. At higher levels, PostgreSQL answers with a serialization
// failure if the twin has changed since the transaction's snapshot. A savepoint then keeps the transaction alive, and
// only another connection can see the twin.
func (t *Table) insertOnPostgres(ctx context.Context, tx Tx, r *Row) (id string, err error) {
	var usesSnapshot bool
	statement := t.newStatement("add_or_lock", r.listNewValues()...)
	statement.Read = func(rows Rows) error {
		if !rows.Next() {
			return nil // the statement has failed, which the store reports
		}
		return rows.Scan(&id, &usesSnapshot)
	}
	err = t.run(ctx, tx, Writing, statement)
	if err != nil || !usesSnapshot {
		return id, err
	}
	insertErr := t.WithSavepoint(ctx, tx, func() (err error) {
		id, err = t.insertOrFindTwin(ctx, tx, r)
		return err
	})
	if !dberr.IsContention(insertErr) {
		return id, insertErr
	}
	var twins []string
	err = tx.RunBeside(ctx, Reading, readInto(t.newStatement("find_holder", r.UniqueKey), &twins, scanValue[string]))
	if err != nil {
		return "", insertErr
	}
	if len(twins) == 0 {
		return "", nil
	}
	return twins[0], nil
}

// Add gives a row to an event that has none, and reports whether it did. If a twin holds the key, Add returns its ID.
func (t *Table) Add(ctx context.Context, r *Row) (isAdded bool, twin string, err error) {
	w := newWrite(nil, r)
	if r.UniqueKey == "" {
		err = t.pool.Share(ctx, w)
	} else {
		err = t.pool.RunLocking(ctx, func(ctx context.Context, tx Tx) (err error) {
			_, twin, err = t.addInTx(ctx, tx, w)
			return err
		})
	}
	if err != nil {
		return false, "", err
	}
	if !w.isApplied && twin == "" {
		err = checkStream(ctx, t.pool, r)
	}
	return w.isApplied, twin, err
}

// AddAll is like Add for rows that hold no key, and returns those that it has not added.
func AddAll(ctx context.Context, rows []*Row) (missed []*Row, err error) {
	writes := make([]*Write, len(rows))
	for i, r := range rows {
		writes[i] = newWrite(nil, r)
	}
	return writeInParts(ctx, writes)
}

// IsRefusal reports whether the database has refused a statement, and will do so again.
func IsRefusal(err error) bool { return errors.Is(err, errkind.ErrRefused) }
