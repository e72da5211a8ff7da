// Package inbox gives your handlers exactly-once effects in a SQL database when the events are stored elsewhere,
// such as in Redis, in files or in another database. It works with PostgreSQL, MySQL, MariaDB, and SQLite 3.35 or
// later. If the events are in the same database as your data, use [rheo.InTx] instead.
//
//	err := inbox.EnsureTable(ctx, db)
//	...
//	consumer := rheo.NewConsumer(billing, inbox.HandleSQLTx(db, writeInvoice), nil)
//
// Your handler's transaction also records the event in the rheo_inbox table, and the consumer acknowledges the
// event after the commit. If the process is killed in between, the event is redelivered. The second transaction
// then finds the record and rolls back, and the consumer acknowledges the event. Call [RemoveOld] regularly to keep
// the table small.
//
// # Replay
//
// The inbox also treats replayed events as duplicates. If you want them to take effect again, delete their records
// before the replay:
//
//	DELETE FROM rheo_inbox WHERE stream = 'orders' AND consumer_group = 'billing'
//
// Add a condition on event_id or handled_at to select particular events. Deleting a record has no effect unless its
// event is redelivered.
package inbox

// # Changing the source
//
// A note is a row of the table rheo_inbox. The folder sql has the statements, and statements.go passes their parameters
// by position, with a list of them in place of {rows}. PostgreSQL and SQLite share theirs.
//
//	dialect            tells the databases apart: 0 is SQLite, 1 PostgreSQL, and 2 MySQL
//	table*             create the table. Nothing migrates it, so all statements must work on existing tables
//	note               inserts notes in your transaction, and must return only the new ones
//	note_mysql         inserts them with a random token, and must leave existing notes unchanged
//	noted_mysql        follows it in your transaction, and finds the new notes by that token
//	remove_old         serves RemoveOld in a transaction of its own; $1 is in seconds, and becomes ? on MySQL

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store/storekit"
)

// EnsureTable creates the rheo_inbox table if it does not exist. Call it at startup. If the table is missing and
// your role cannot create it, the error includes the statement to run.
func EnsureTable(ctx context.Context, db *sql.DB) error {
	d, err := findDialect(ctx, db)
	if err != nil {
		return fmt.Errorf("rheo: create the table rheo_inbox: %w", err)
	}
	create := createTable
	if d == mysql {
		create = createTableMySQL
	}
	if _, err := db.ExecContext(ctx, create); err != nil {
		// The database checks the permission first. PostgreSQL also returns an error if another process creates the table at the same time.
		if _, errMissing := db.ExecContext(ctx, "SELECT 1 FROM rheo_inbox WHERE 1 = 0"); errMissing != nil {
			return fmt.Errorf("rheo: create the table rheo_inbox: %w; to create it with another role, run:\n%s", err, create)
		}
	}
	return nil
}

// RemoveOld deletes inbox records older than age, and returns the number deleted. Call it once a day. Choose an age
// that exceeds any plausible consumer outage, such as 30 days, because an event that is redelivered after its
// record is gone takes effect again.
func RemoveOld(ctx context.Context, db *sql.DB, age time.Duration) (int64, error) {
	n, err := removeBefore(ctx, db, time.Now().Add(-age))
	if err != nil {
		return 0, fmt.Errorf("rheo: remove old rows of the table rheo_inbox: %w", err)
	}
	return n, nil
}

func removeBefore(ctx context.Context, db *sql.DB, before time.Time) (int64, error) {
	d, err := findDialect(ctx, db)
	if err != nil {
		return 0, err
	}
	statement := removeOld
	options := new(sql.TxOptions)
	if d == mysql {
		statement = strings.Replace(removeOld, "$1", "?", 1)
		options.Isolation = sql.LevelReadCommitted // otherwise the statement locks all rows that it reads, and the gaps between them
	}
	tx, err := db.BeginTx(ctx, options)
	if err != nil {
		return 0, err
	}
	defer func() { _ = tx.Rollback() }() // does nothing after the commit
	result, err := tx.ExecContext(ctx, statement, before.Unix())
	if err == nil {
		err = tx.Commit()
	}
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

// HandleSQLTx returns a handler that runs handle in a transaction and records the event in the same transaction. It
// skips handle if the event has already been handled. Like [rheo.HandleJSON], it decodes the payload first.
//
// If handle returns an error, everything rolls back and the error is treated like that of any [rheo.Handler]. Do
// not commit or roll back in handle. With other database libraries or a [rheo.BatchHandler], call [rheo.AckTx]
// yourself; see [SQLTx].
func HandleSQLTx[T any](db *sql.DB, handle func(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, payload T) error) rheo.Handler {
	known := new(knownDialect)
	return rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, payload T) error {
		kind, err := known.find(ctx, db)
		if err != nil {
			return fmt.Errorf("rheo: record the event in the table rheo_inbox: %w", err)
		}
		if kind == sqlite {
			dbpool.TakeTurns(db)
		}
		return storekit.RunHandlerTx(ctx, db, d, func(tx *sql.Tx) error {
			if err := rheo.AckTx(ctx, inboxTx{tx, known}, d); err != nil {
				return err
			}
			return handle(ctx, tx, d, payload)
		})
	})
}

// SQLTx adapts your transaction for use with [rheo.AckTx]. It accepts transactions from database/sql and the
// libraries built on it:
//
//	inbox.SQLTx(tx)                    // *sql.Tx, sqlx, sqlc
//	inbox.SQLTx(tx.Statement.ConnPool) // GORM
//	inbox.SQLTx(tx.Tx)                 // bun
//
// Call AckTx at the beginning of the transaction. If the event has already been handled, AckTx returns an error.
// Return it from your handler, so that the transaction rolls back and the consumer acknowledges the event.
//
// [rheo.Stream.AppendTx] returns [rheo.ErrUnsupported], because the stream is not in your database.
func SQLTx(tx SQLExecutor) rheo.Tx { return inboxTx{tx, new(knownDialect)} }

// SQLExecutor runs statements in your transaction. The value must also have a Commit method, so that you cannot
// pass a connection pool by mistake.
type SQLExecutor interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

type inboxTx struct {
	tx      SQLExecutor
	dialect *knownDialect
}

// Bind implements [rheo.Tx].
func (t inboxTx) Bind(rheo.Store) (rheo.Store, error) {
	return nil, fmt.Errorf("%w: an inbox can only acknowledge; to publish from a handler, call Append with an ID that you derive from "+
		"the ID of the event", rheo.ErrUnsupported)
}

// NoteEvents notes events in the transaction. For each, it reports whether that had been done before. [rheo.AckTx] calls it.
//
// The table has their IDs and not their sequences: if somebody deletes the stream and creates it again, other events get the same
// sequences, and must not be skipped.
func (t inboxTx) NoteEvents(ctx context.Context, stream, group string, events []observe.Event) ([]bool, error) {
	if err := storekit.CheckSQLTx(t.tx); err != nil {
		return nil, err
	}
	d, err := t.dialect.find(ctx, t.tx)
	if err != nil {
		return nil, fmt.Errorf("record the event in the table rheo_inbox: %w", err)
	}
	if d == sqlite && hasEnded(ctx, t.tx) {
		return nil, storekit.ErrRolledBack
	}
	note := noteReturning
	if d == mysql {
		note = noteWithToken
	}
	const most = 200 // in one statement; SQLite needs too long for thousands of parameters
	added := make(map[place]bool, len(events))
	for some := range slices.Chunk(events, most) {
		if err := note(ctx, t.tx, stream, group, some, added); err != nil {
			return nil, fmt.Errorf("record the event in the table rheo_inbox, which inbox.EnsureTable creates: %w", err)
		}
	}
	isRepeated := make([]bool, len(events))
	for i := range events {
		isRepeated[i] = !added[placeOf(&events[i])]
	}
	return isRepeated, nil
}
