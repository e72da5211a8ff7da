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
//	DELETE FROM rheo_inbox WHERE stream = 'orders' AND consumer_group = 'billing' AND event_id IN ('a', 'b')
//
// Keep the records of other events, because one that was committed just before a crash is still to be redelivered.
// docs/guides/inbox.md has the steps.
package inbox

// # Changing the source
//
// A note is a row in rheo_inbox, which records that a group has handled an event. The statements are in the sql
// directory. statements.go passes their parameters by position, and replaces {rows} with a list of placeholders.
// PostgreSQL and SQLite use the same statements.
//
//	dialect       identifies the database: 0 is SQLite, 1 is PostgreSQL and 2 is MySQL
//	table*        create the table; it is never migrated, so all statements must work on existing tables
//	note          inserts notes in the user's transaction, and must return only the new rows
//	note_mysql    inserts notes with a random token, and must leave existing rows unchanged
//	noted_mysql   runs next in the same transaction, and finds the new rows by that token
//	has_note*     checks on MySQL that a note has survived the handler
//	remove_old    implements RemoveOld in its own transaction; $1 is in Unix seconds, and becomes ? on MySQL

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/observe"
)

// EnsureTable creates the rheo_inbox table if it does not exist. Call it at startup. If the table is missing and
// your role cannot create it, the error includes the statement to run.
func EnsureTable(ctx context.Context, db *sql.DB) error {
	d, _, err := findDialect(ctx, db)
	if err != nil {
		return fmt.Errorf("rheo: create the table rheo_inbox: %w", err)
	}
	create := createTable
	if d == mysql {
		create = createTableMySQL
	}
	if _, err := db.ExecContext(ctx, create); err != nil {
		// The statement can fail even though the table exists, because permissions are checked first, and because
		// PostgreSQL reports a conflict if another process creates the table concurrently.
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
	d, _, err := findDialect(ctx, db)
	if err != nil {
		return 0, err
	}
	statement := removeOld
	options := new(sql.TxOptions)
	if d == mysql {
		statement = strings.Replace(removeOld, "$1", "?", 1)
		// At MySQL's default isolation level, the DELETE would lock every row that it scans and the gaps between them.
		options.Isolation = sql.LevelReadCommitted
	}
	tx, err := dbpool.Begin(ctx, db, options)
	if err != nil {
		return 0, err
	}
	defer func() { _ = tx.Rollback() }() // a no-op after the commit
	result, err := tx.Value.ExecContext(ctx, statement, before.Unix())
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
		kind, err := known.findForHandler(ctx, db, d)
		if err != nil {
			return fmt.Errorf("rheo: record the event in the table rheo_inbox: %w", err)
		}
		if kind == sqlite {
			dbpool.TakeTurns(db)
		}
		return storeparts.RunHandlerTx(ctx, db, d, func(tx *sql.Tx) error {
			if err := rheo.AckTx(ctx, inboxTx{tx, &kind}, d); err != nil {
				return err
			}
			if err := handle(ctx, tx, d, payload); err != nil || kind != mysql {
				return err
			}
			return checkStillNoted(ctx, tx, d)
		})
	})
}

// findForHandler is like find, but treats a refused connection as the handler's transaction would.
func (k *knownDialect) findForHandler(ctx context.Context, db *sql.DB, d *rheo.Delivery) (dialect, error) {
	known := k.found.Load()
	if known != nil { // Connect would take this for a sign that the server is back
		return *known, nil
	}
	var found dialect
	describe := func() dbpool.Pool { return dbpool.DescribeSQL(db) }
	err := dbpool.LimiterOf(db).Connect(ctx, rheohook.Funcs.HandlerOf(d), describe, func() (err error) {
		found, err = k.find(ctx, db)
		return err
	})
	return found, err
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
// On MySQL and MariaDB, return the error of every later statement too. A deadlock rolls the transaction back but lets
// its commit succeed, and only [HandleSQLTx] can check for that.
//
// [rheo.Stream.AppendTx] returns [rheo.ErrUnsupported], because the stream is not in your database.
func SQLTx(tx SQLExecutor) rheo.Tx { return inboxTx{tx: tx} }

// SQLExecutor runs statements in your transaction. The value must also have a Commit method, so that you cannot
// pass a connection pool by mistake.
type SQLExecutor interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

type inboxTx struct {
	tx      SQLExecutor
	dialect *dialect // set only if Rheo has just begun the transaction, which then needs no check
}

func (t inboxTx) checkOpen(ctx context.Context) (dialect, error) {
	if t.dialect != nil {
		return *t.dialect, nil
	}
	return checkOpenTx(ctx, t.tx)
}

// Bind implements [rheo.Tx].
func (t inboxTx) Bind(rheo.Store) (rheo.Store, error) {
	return nil, fmt.Errorf("%w: an inbox can only acknowledge; to publish from a handler, call Append with an ID that you derive from "+
		"the ID of the event", rheo.ErrUnsupported)
}

// NoteEvents records the events in the transaction, and reports for each whether it had already been recorded.
// [rheo.AckTx] calls it.
//
// Events are recorded by ID, because a stream that is deleted and recreated reuses its sequence numbers for new events,
// which must not be skipped.
func (t inboxTx) NoteEvents(ctx context.Context, stream, group string, events []observe.Event) ([]bool, error) {
	if err := storeparts.CheckSQLTx(t.tx); err != nil {
		return nil, err
	}
	d, err := t.checkOpen(ctx)
	if err != nil {
		return nil, fmt.Errorf("record the event in the table rheo_inbox: %w", err)
	}
	note := noteReturning
	if d == mysql {
		note = noteWithToken
	}
	const most = 200 // events per statement, because SQLite is slow with thousands of parameters
	added := make(map[eventRef]bool, len(events))
	for some := range slices.Chunk(events, most) {
		if err := note(ctx, t.tx, stream, group, some, added); err != nil {
			return nil, fmt.Errorf("record the event in the table rheo_inbox, which inbox.EnsureTable creates: %w", err)
		}
	}
	isRepeated := make([]bool, len(events))
	for i := range events {
		isRepeated[i] = !added[refOf(&events[i])]
	}
	return isRepeated, nil
}
