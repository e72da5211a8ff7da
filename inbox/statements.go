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
	//go:embed sql/remove_old.sql
	removeOld string
)

// dialect identifies a database, using the numbers that dialect.sql returns.
type dialect int

const (
	sqlite dialect = 0
	mysql  dialect = 2
)

// findDialect has to run a query, because a transaction doesn't expose its driver.
func findDialect(ctx context.Context, db SQLExecutor) (d dialect, err error) {
	err = queryRows(ctx, db, selectDialect, nil, []any{&d}, func() {})
	return d, err
}

// knownDialect caches one database's dialect across transactions.
type knownDialect struct{ found atomic.Pointer[dialect] }

func (k *knownDialect) find(ctx context.Context, db SQLExecutor) (dialect, error) {
	if d := k.found.Load(); d != nil {
		return *d, nil
	}
	d, err := findDialect(ctx, db)
	if err == nil {
		k.found.Store(&d)
	}
	return d, err
}

// hasEnded reports whether SQLite has rolled the transaction back on its own. Our insert would then be autocommitted,
// recording the event as handled without the handler's writes.
func hasEnded(ctx context.Context, tx SQLExecutor) bool {
	ctx = context.WithoutCancel(ctx)
	if runStatement(ctx, tx, "BEGIN") != nil { // BEGIN fails inside a transaction
		return false
	}
	// If this fails, the caller's rollback ends the empty transaction.
	_ = runStatement(ctx, tx, "ROLLBACK")
	return true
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
