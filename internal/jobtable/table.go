package jobtable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/rheo-go/rheo/internal/dberr"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/sqliteerr"
)

// Table is one SQL table of jobs. It is safe for concurrent use.
type Table struct {
	// Name is how a stream records the table. It has a schema only if the table isn't in the store's own, so that it
	// stays right when that schema is renamed.
	Name string

	pool      Pool
	dialect   Dialect
	names     *strings.Replacer // fills in the placeholders of the sql directory
	templates sync.Map          // a *template for each templateKey
}

// Open returns the table with a recorded name, without looking at it.
func Open(pool Pool, name string) *Table {
	schema, table := splitName(name)
	return openIn(pool, name, cmp.Or(schema, pool.Layout().Schema), table)
}

func openIn(pool Pool, name, schema, table string) *Table {
	layout := pool.Layout()
	return &Table{Name: name, pool: pool, dialect: layout.Dialect, names: newNames(layout, schema, table)}
}

// OpenQueues returns a stream's tables by name. If the stream has moved from one table to another, it leaves out those
// that have been dropped since.
func OpenQueues(ctx context.Context, pool Pool, queues []Queue) []*Table {
	var tables []*Table
	for _, queue := range queues {
		if !slices.ContainsFunc(tables, func(t *Table) bool { return t.Name == queue.Name }) {
			tables = append(tables, Open(pool, queue.Name))
		}
	}
	if len(tables) < 2 {
		return tables
	}
	return slices.DeleteFunc(tables, func(t *Table) bool { return errors.Is(t.probe(ctx, "probe"), ErrMissing) })
}

func splitName(name string) (schema, table string) {
	dot := strings.LastIndexByte(name, '.')
	return name[:max(dot, 0)], name[dot+1:]
}

// validName leaves room for the suffixes of the indexes, because PostgreSQL cuts names to 63 bytes.
var validName = regexp.MustCompile(`^(?:[\w-]{1,63}\.)?\w{1,48}$`)

// checkName validates a name that a user has chosen.
func checkName(d Dialect, name string) error {
	if d != Postgres && d != MySQL && d != SQLite {
		return errkind.Invalidf("database", `is %q, must be "postgres", "mysql" or "sqlite"`, string(d))
	}
	if !validName.MatchString(name) || d == SQLite && strings.Contains(name, ".") {
		return errkind.Invalidf("the table's name", "is %q, must be at most 48 letters, digits and underscores, "+
			"which may follow a schema and a dot except on SQLite", name)
	}
	return nil
}

func newNames(layout Layout, schema, table string) *strings.Replacer {
	mark := `"`
	owner := ""
	forUpdate := "FOR UPDATE"
	switch layout.Dialect {
	case MySQL:
		mark = "`"
		owner = "j."
	case SQLite:
		forUpdate = ""
	}
	quote := func(name string) string { return mark + strings.ReplaceAll(name, mark, mark+mark) + mark }
	prefix := ""
	if schema != "" {
		prefix = quote(schema) + "."
	}
	return strings.NewReplacer(
		"{table}", prefix+quote(table), "{keys}", prefix+quote(table+"_keys"), "{schema}", prefix, "{name}", table,
		"{streams}", layout.Streams, "{groups}", layout.Groups, "{scheduled}", layout.Scheduled, "{j.}", owner, "{for update}", forUpdate,
	)
}

// ErrMissing marks the error of a statement whose table doesn't exist.
var ErrMissing = errors.New("does not exist")

// run explains the errors for which a store would advise its own migration.
func (t *Table) run(ctx context.Context, conn Conn, access Access, statements ...Statement) error {
	err := conn.Run(ctx, access, statements...)
	if !errors.Is(err, errkind.ErrRefused) {
		return err
	}
	lacksTable, lacksColumn := findMissing(err)
	switch {
	case lacksTable:
		return fmt.Errorf("%w: the job table %s %w", errkind.ErrRefused, t.Name, ErrMissing)
	case lacksColumn:
		return fmt.Errorf("%w: the job table %s is from an earlier version of Rheo, or has other columns; run rheo migrate --job-table %[2]s",
			errkind.ErrRefused, t.Name)
	}
	return err
}

func findMissing(err error) (lacksTable, lacksColumn bool) {
	const (
		postgresNoSchema = "3F000"
		postgresNoTable  = "42P01"
		postgresNoColumn = "42703"
		mysqlNoDatabase  = 1049
		mysqlNoColumn    = 1054
		mysqlNoTable     = 1146
	)
	if _, isSQLite := sqliteerr.Code(err); isSQLite { // which has one code for both
		return strings.Contains(err.Error(), "no such table"), strings.Contains(err.Error(), "no such column")
	}
	state := dberr.FindSQLState(err)
	var number uint64
	for _, cause := range listCauses(err) {
		number = cmp.Or(number, dberr.FindMySQLNumber(cause))
	}
	lacksTable = state == postgresNoSchema || state == postgresNoTable || number == mysqlNoDatabase || number == mysqlNoTable
	return lacksTable, state == postgresNoColumn || number == mysqlNoColumn
}

// listCauses returns a store's error together with the two that it wraps, a sentinel and the driver's.
func listCauses(err error) []error {
	var joined interface{ Unwrap() []error }
	if errors.As(err, &joined) {
		return append([]error{err}, joined.Unwrap()...)
	}
	return []error{err}
}

// exec runs a named statement that writes, and returns the number of changed rows.
func (t *Table) exec(ctx context.Context, conn Conn, name string, args ...any) (changed int64, err error) {
	statement := t.newStatement(name, args...)
	statement.Changed = &changed
	err = t.run(ctx, conn, Writing, statement)
	return changed, err
}

// readValues runs a named query that has one column.
func readValues[T any](ctx context.Context, t *Table, conn Conn, name string, args ...any) (values []T, err error) {
	err = t.run(ctx, conn, Reading, readInto(t.newStatement(name, args...), &values, scanValue[T]))
	return values, err
}

func (t *Table) hasAny(ctx context.Context, name string, args ...any) (bool, error) {
	found, err := readValues[int64](ctx, t, t.pool, name, args...)
	return len(found) > 0, err
}
