package jobs

import (
	"context"
	"database/sql"
	_ "embed"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/dberr"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/timing"
)

// This file hides the differences between the databases and their drivers. Its functions return the driver's errors,
// and each exported call translates them once, with explainError.

type dialect string

const (
	postgres dialect = "postgres"
	mysql    dialect = "mysql"
	sqlite   dialect = "sqlite"
)

// pool is the transactor's connection pool.
type pool struct {
	storeparts.Querier
	db *sql.DB // nil for pgx
}

// openTx returns what is behind a transactor's transaction.
func openTx(tx rheo.Tx) (storeparts.Querier, pool, error) {
	if source, ok := tx.(storeparts.QuerierSource); ok {
		inTx, onPool := source.Queriers()
		if inTx == nil {
			return nil, pool{}, errkind.Invalidf("transaction", "must not be nil")
		}
		return inTx, pool{Querier: onPool}, nil
	}
	executor, db := rheohook.Jobs.OpenTx(tx)
	if db == nil {
		return nil, pool{}, fmt.Errorf("%w: a %T cannot run the job table's statements", rheo.ErrUnsupported, tx)
	}
	return sqlQuerier{executor}, pool{sqlQuerier{db}, db}, storeparts.CheckSQLTx(executor)
}

// sqlQuerier implements [storeparts.Querier] for a transaction or pool of database/sql.
type sqlQuerier struct{ executor rheo.SQLExecutor }

func (q sqlQuerier) Query(ctx context.Context, statement string, parameters []any, scan func(storeparts.Row) error) error {
	rows, err := q.executor.QueryContext(ctx, statement, parameters...)
	if err != nil {
		return err
	}
	defer func() { _ = rows.Close() }() // Err reports a failure
	for rows.Next() {
		if err := scan(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}

func (q sqlQuerier) Exec(ctx context.Context, statement string, parameters []any) (int64, error) {
	result, err := q.executor.ExecContext(ctx, statement, parameters...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

// database is one SQL table on a pool.
type database struct {
	pool      pool
	dialect   dialect
	isMariaDB bool // the dialect is mysql
	name      string
	names     *strings.Replacer // fills in the placeholders of the sql directory
	compiled  sync.Map          // a *statement for each statementKey

	writer            *combiner[writeFunc]  // for SQLite
	starts, successes *combiner[*rowUpdate] // for PostgreSQL
}

func openDatabase(ctx context.Context, p pool, name string) (*database, error) {
	var number int
	var mariaDB int
	err := p.Query(ctx, sources["dialect"], nil, func(row storeparts.Row) error { return row.Scan(&number, &mariaDB) })
	if err != nil {
		return nil, err
	}
	d := []dialect{sqlite, postgres, mysql}[number]
	names, err := parseName(d, name)
	db := &database{pool: p, dialect: d, isMariaDB: mariaDB == 1, name: name, names: names}
	db.writer = newCombiner(db.commitOnSQLite)
	db.starts = db.newShortcut("start_many")
	db.successes = db.newShortcut("succeed_many")
	return db, err
}

// session runs the named statements of sql/statements.sql, in a transaction or on their own.
type session struct {
	db      *database
	querier storeparts.Querier
}

func (db *database) direct() session { return session{db, db.pool} }

// write runs a change whose statements needn't be atomic. It may call change again.
func (db *database) write(ctx context.Context, change writeFunc) error {
	return retryContention(ctx, func() error {
		if db.dialect == sqlite {
			return db.writer.write(ctx, change)
		}
		return change(ctx, db.direct())
	})
}

// writeLocking is like write, for a change that takes a unique key or touches several rows. On MySQL such a change needs
// a transaction, at a level that locks no gaps.
func (db *database) writeLocking(ctx context.Context, change writeFunc) error {
	if db.dialect != mysql {
		return db.write(ctx, change)
	}
	return retryContention(ctx, func() error {
		tx, err := db.pool.db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
		if err != nil {
			return err
		}
		return dbpool.RunAndCommit(tx, func(tx *sql.Tx) error { return change(ctx, session{db, sqlQuerier{tx}}) })
	})
}

// update runs a statement that changes at most one row, and reports whether it did.
func (db *database) update(ctx context.Context, name string, parameters ...any) (isChanged bool, err error) {
	var rows int64
	err = db.write(ctx, func(ctx context.Context, s session) (err error) {
		rows, err = s.exec(ctx, name, parameters...)
		return err
	})
	return rows > 0 && err == nil, err
}

// listSize is the most values that a statement's {list} gets.
const listSize = 200

// appendList pads a list by repeating its last value, so that drivers have only a few statements to prepare.
func appendList(parameters []any, list []string) []any {
	size := listSize
	if len(list) == 1 {
		size = 1
	}
	parameters = slices.Clone(parameters)
	for i := range size {
		parameters = append(parameters, list[min(i, len(list)-1)])
	}
	return parameters
}

// updateList runs a statement for a list of any length, and returns the number of changed rows.
func (db *database) updateList(ctx context.Context, name string, list []string, parameters ...any) (total int64, err error) {
	for some := range slices.Chunk(list, listSize) {
		var rows int64
		err := db.writeLocking(ctx, func(ctx context.Context, s session) (err error) {
			rows, err = s.exec(ctx, name, appendList(parameters, some)...)
			return err
		})
		if err != nil {
			return total, err
		}
		total += rows
	}
	return total, nil
}

// maxTries limits the attempts of a step that keeps losing against concurrent ones.
const maxTries = 8

var contentionBackoff = timing.Backoff{Min: 2 * time.Millisecond, Max: 200 * time.Millisecond}

func retryContention(ctx context.Context, try func() error) error {
	for tries := 1; ; tries++ {
		err := try()
		if err == nil || tries == maxTries || ctx.Err() != nil || !dberr.IsContention(err) {
			return err
		}
		timing.WaitUnlessEnded(contentionBackoff.Delay(tries), ctx.Done())
	}
}

func (s session) exec(ctx context.Context, name string, parameters ...any) (rows int64, err error) {
	compiled := s.db.findStatement(name, len(parameters))
	return s.querier.Exec(ctx, compiled.text, compiled.arrange(parameters))
}

func (s session) query(ctx context.Context, name string, parameters []any, scan func(storeparts.Row) error) error {
	compiled := s.db.findStatement(name, len(parameters))
	return s.querier.Query(ctx, compiled.text, compiled.arrange(parameters), scan)
}

// checkTxIsOpen fails if the database has rolled back the user's transaction, after which it would commit each of our
// statements on its own. PostgreSQL refuses such statements instead.
func (s session) checkTxIsOpen(ctx context.Context) error {
	exec := func(ctx context.Context, statement string) error {
		_, err := s.querier.Exec(ctx, statement, nil)
		return err
	}
	switch {
	case s.db.dialect == mysql:
		return storeparts.CheckMySQLTx(ctx, exec)
	case s.db.dialect == sqlite && storeparts.HasSQLiteTxEnded(ctx, exec):
		return storeparts.ErrRolledBack
	}
	return nil
}

func (s session) readRecords(ctx context.Context, name string, parameters ...any) (records []*record, err error) {
	err = s.query(ctx, name, parameters, func(row storeparts.Row) error {
		r := new(record)
		records = append(records, r)
		return r.scan(row)
	})
	return records, err
}

func (s session) readStrings(ctx context.Context, name string, parameters ...any) (values []string, err error) {
	err = s.query(ctx, name, parameters, func(row storeparts.Row) error {
		values = append(values, "")
		return row.Scan(&values[len(values)-1])
	})
	return values, err
}

var (
	//go:embed sql/statements.sql
	statementsFile string
	sources        = splitStatements(statementsFile)

	comment     = regexp.MustCompile(`--.*`)
	placeholder = regexp.MustCompile(`\$\d+`)
)

// splitStatements returns the statements by name. It drops their comments, in which some drivers look for parameters.
func splitStatements(file string) map[string]string {
	byName := make(map[string]string)
	for _, section := range strings.Split(file, "\n-- name: ")[1:] {
		name, text, _ := strings.Cut(section, "\n")
		byName[strings.TrimSpace(name)] = strings.TrimSpace(comment.ReplaceAllString(text, ""))
	}
	return byName
}

type statementKey struct {
	name       string
	parameters int
}

type statement struct {
	text  string
	order []int // the index of the parameter for each question mark; nil on PostgreSQL
}

func (db *database) findStatement(name string, parameters int) *statement {
	key := statementKey{name, parameters}
	found, ok := db.compiled.Load(key)
	if !ok {
		found, _ = db.compiled.LoadOrStore(key, db.compile(name, parameters))
	}
	return found.(*statement)
}

func (db *database) compile(name string, parameters int) *statement {
	text, ok := sources[name+"_"+string(db.dialect)]
	if !ok {
		text = sources[name]
	}
	text = strings.Replace(text, "{save}", sources["save"], 1)
	numberOf := func(placeholder string) int {
		number, _ := strconv.Atoi(placeholder[1:]) // it has only digits
		return number
	}
	numbered := 0
	for _, found := range placeholder.FindAllString(text, -1) {
		numbered = max(numbered, numberOf(found))
	}
	var list []string
	for number := numbered + 1; number <= parameters; number++ {
		list = append(list, "$"+strconv.Itoa(number))
	}
	s := &statement{text: db.names.Replace(strings.Replace(text, "{list}", strings.Join(list, ", "), 1))}
	if db.dialect != postgres {
		s.text = placeholder.ReplaceAllStringFunc(s.text, func(found string) string {
			s.order = append(s.order, numberOf(found)-1)
			return "?"
		})
	}
	return s
}

func (s *statement) arrange(parameters []any) []any {
	if s.order == nil {
		return parameters
	}
	arranged := make([]any, len(s.order))
	for i, index := range s.order {
		arranged[i] = parameters[index]
	}
	return arranged
}

// explainError names the action, and adds one of Rheo's sentinels to a driver's error. Pass the sentinel for a lost
// connection as ifLost: ErrAmbiguous if the call may have written something, and otherwise ErrUnavailable.
func explainError(action string, err, ifLost error) error {
	if err == nil {
		return nil
	}
	kind := rheo.ErrRefused
	switch {
	case hasKind(err):
		return fmt.Errorf("rheo: %s: %w", action, err)
	case errors.Is(err, sql.ErrTxDone):
		kind = rheo.ErrInvalid
	case dberr.IsContention(err):
		kind = rheo.ErrUnavailable
	case dberr.IsDisconnected(err):
		kind = ifLost
	}
	return fmt.Errorf("rheo: %s: %w: %w", action, kind, err)
}

// hasKind reports whether err wraps one of Rheo's sentinels, or the error of a context.
func hasKind(err error) bool {
	for _, reason := range errkind.Reasons {
		if errors.Is(err, reason.Kind) {
			return true
		}
	}
	return false
}
