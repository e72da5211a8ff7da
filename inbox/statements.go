package inbox

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/observe"
)

// An event is recorded with an insert that does nothing if the row exists, and the caller must find out which rows were
// new. PostgreSQL and SQLite return the inserted rows. MySQL cannot, so the rows get a random token and a second
// statement selects the rows with that token.

var (
	//go:embed sql/dialect.sql
	selectDialect string
	//go:embed sql/table.sql
	createTable string
	//go:embed sql/table_mysql.sql
	createTableMySQL string
	//go:embed sql/note.sql
	insertNotes string
	//go:embed sql/note_mysql.sql
	insertNotesMySQL string
	//go:embed sql/noted_mysql.sql
	selectNotesMySQL string
	//go:embed sql/has_note_mysql.sql
	selectNoteMySQL string
	//go:embed sql/remove_old.sql
	removeOld string
)

// dialect identifies a database, using the numbers that dialect.sql returns.
type dialect int

const (
	sqlite dialect = 0
	mysql  dialect = 2
)

// findDialect has to run a query, because a transaction doesn't expose its driver. On MariaDB, the same query can
// confirm that a transaction is open, in which case mayHaveEnded is false.
func findDialect(ctx context.Context, db SQLExecutor) (d dialect, mayHaveEnded bool, err error) {
	err = queryRows(ctx, db, selectDialect, nil, []any{&d, &mayHaveEnded}, func() {})
	return d, mayHaveEnded, err
}

// knownDialect caches one database's dialect across transactions.
type knownDialect struct{ found atomic.Pointer[dialect] }

func (k *knownDialect) find(ctx context.Context, db SQLExecutor) (dialect, error) {
	if d := k.found.Load(); d != nil {
		return *d, nil
	}
	d, _, err := findDialect(ctx, db)
	if err == nil {
		k.found.Store(&d)
	}
	return d, err
}

// checkOpenTx returns the dialect of a user's transaction, and fails if the database has rolled it back. Our insert
// would then be autocommitted, recording the event as handled without the handler's writes.
func checkOpenTx(ctx context.Context, tx SQLExecutor) (dialect, error) {
	d, mayHaveEnded, err := findDialect(ctx, tx)
	if err != nil || !mayHaveEnded {
		return d, err
	}
	exec := func(ctx context.Context, statement string) error { return runStatement(ctx, tx, statement) }
	switch {
	case d == mysql:
		return d, storeparts.CheckMySQLTx(ctx, exec)
	case d == sqlite && storeparts.HasSQLiteTxEnded(ctx, exec):
		return d, storeparts.ErrRolledBack
	}
	return d, nil
}

// checkStillNoted fails if MySQL has rolled back the event's note, and with it the handler's writes. Unlike on the other
// databases, the commit would succeed after that.
func checkStillNoted(ctx context.Context, tx SQLExecutor, d *rheo.Delivery) error {
	isNoted := false
	args := []any{d.Stream, d.Group, d.Partition, d.ID}
	if err := queryRows(ctx, tx, selectNoteMySQL, args, []any{&isNoted}, func() {}); err != nil {
		return fmt.Errorf("rheo: check the event in the table rheo_inbox: %w", err)
	}
	if !isNoted {
		return fmt.Errorf("rheo: record the event in the table rheo_inbox: %w", storeparts.ErrMySQLTxEnded)
	}
	return nil
}

// eventRef identifies an event within a stream.
type eventRef struct {
	partition int
	id        string
}

func refOf(e *observe.Event) eventRef { return eventRef{e.Partition, e.ID} }

// noteReturning records the events with one statement, and sets added for those that were not in the table yet.
func noteReturning(ctx context.Context, tx SQLExecutor, stream, group string, events []observe.Event, added map[eventRef]bool) error {
	rows := make([]string, len(events))
	args := []any{stream, group, time.Now().Unix()}
	for i := range events {
		rows[i] = fmt.Sprintf("($1, $2, $3, $%d, $%d)", len(args)+1, len(args)+2)
		args = append(args, events[i].Partition, events[i].ID)
	}
	return readRefs(ctx, tx, withRows(insertNotes, rows), args, added)
}

// noteWithToken is the MySQL version of noteReturning.
func noteWithToken(ctx context.Context, tx SQLExecutor, stream, group string, events []observe.Event, added map[eventRef]bool) error {
	now := time.Now().Unix()
	token := rand.Int64()
	var rows, refs []string
	var rowArgs []any
	refArgs := []any{stream, group, token}
	for i := range events {
		e := &events[i]
		rows = append(rows, "(?, ?, ?, ?, ?, ?)")
		rowArgs = append(rowArgs, stream, group, e.Partition, e.ID, now, token)
		refs = append(refs, "(?, ?)")
		refArgs = append(refArgs, e.Partition, e.ID)
	}
	if err := runStatement(ctx, tx, withRows(insertNotesMySQL, rows), rowArgs...); err != nil {
		return err
	}
	return readRefs(ctx, tx, withRows(selectNotesMySQL, refs), refArgs, added)
}

func withRows(statement string, rows []string) string {
	return strings.Replace(statement, "{rows}", strings.Join(rows, ", "), 1)
}

func readRefs(ctx context.Context, tx SQLExecutor, query string, args []any, refs map[eventRef]bool) error {
	var p eventRef
	return queryRows(ctx, tx, query, args, []any{&p.partition, &p.id}, func() { refs[p] = true })
}

func runStatement(ctx context.Context, db SQLExecutor, statement string, args ...any) error {
	return queryRows(ctx, db, statement, args, nil, func() {})
}

// queryRows calls use after scanning each row into dest.
func queryRows(ctx context.Context, db SQLExecutor, query string, args, dest []any, use func()) (err error) {
	rows, err := db.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	for rows.Next() {
		if err := rows.Scan(dest...); err != nil {
			return err
		}
		use()
	}
	return rows.Err()
}
