package jobstest_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
)

// countingSQLite opens connections that count their statements, including BEGIN and COMMIT.
type countingSQLite struct {
	inner driver.Driver
	url   string
	count atomic.Int64
}

func (c *countingSQLite) Driver() driver.Driver { return c.inner }

func (c *countingSQLite) Connect(context.Context) (driver.Conn, error) {
	conn, err := c.inner.Open(c.url)
	return countingConn{conn, &c.count}, err
}

type countingConn struct {
	driver.Conn
	count *atomic.Int64
}

func (c countingConn) BeginTx(ctx context.Context, options driver.TxOptions) (driver.Tx, error) {
	c.count.Add(2)
	return c.Conn.(driver.ConnBeginTx).BeginTx(ctx, options)
}

func (c countingConn) Prepare(query string) (driver.Stmt, error) {
	statement, err := c.Conn.Prepare(query)
	return countingStatement{statement, c.count}, err
}

type countingStatement struct {
	driver.Stmt
	count *atomic.Int64
}

func (s countingStatement) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	s.count.Add(1)
	return s.Stmt.(driver.StmtExecContext).ExecContext(ctx, args)
}

func (s countingStatement) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	s.count.Add(1)
	return s.Stmt.(driver.StmtQueryContext).QueryContext(ctx, args)
}

// openCountedDB returns a pool of one connection, and a function that tells how many statements it has sent.
func (b *testbed) openCountedDB() (db *sql.DB, count func() int) {
	b.t.Helper()
	switch b.kind {
	case "postgres":
		config, err := pgx.ParseConfig(b.url)
		must(b.t, err)
		log := new(statementLog)
		config.Tracer = log
		db = stdlib.OpenDB(*config)
		count = func() int { return log.count("") }
	case "mysql":
		var err error
		db, err = openDB(b.url, "")
		must(b.t, err)
		own := 0
		count = func() (questions int) {
			own++
			must(b.t, db.QueryRowContext(b.t.Context(), "SHOW SESSION STATUS LIKE 'Questions'").Scan(new(string), &questions))
			return questions - own
		}
	default:
		connector := &countingSQLite{inner: b.db.Driver(), url: b.url + sqliteOptions}
		db = sql.OpenDB(connector)
		count = func() int { return int(connector.count.Load()) }
	}
	db.SetMaxOpenConns(1)
	b.t.Cleanup(func() { must(b.t, db.Close()) })
	return db, count
}

// newClientOn returns the client of a process that hasn't sent a statement yet.
func (b *testbed) newClientOn(db *sql.DB) (*rheo.Client, rheo.Transactor[*sql.Tx]) {
	store := newStore(b.url, db)
	b.t.Cleanup(func() { must(b.t, store.Close()) })
	return rheo.New(store, &rheo.Options{Logger: quiet}), rheo.NewTransactor(db, db.BeginTx, nil)
}

func TestOpenOfAnExistingQueueTakesFewStatements(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		options := &jobs.Options{Priorities: []jobs.Priority{jobs.High, jobs.Low}}
		countOpen := func() int {
			db, count := b.openCountedDB()
			client, txs := b.newClientOn(db)
			before := count()
			_, err := jobs.Open(b.t.Context(), client, txs, "mail", options)
			must(b.t, err)
			return count() - before
		}
		countOpen() // even creating the queue needs only one connection
		alone := countOpen()
		b.t.Logf("Open takes %d statements", alone)
		if alone == 0 || alone > 15 {
			b.t.Errorf("Open takes %d statements, want 1 to 15", alone)
		}

		m := b.openMailer(jobs.High)
		for i := range tier.Size(3, 200) {
			_, err := jobs.Open(b.t.Context(), m.client, m.txs, fmt.Sprint("tenant-", i), options)
			must(b.t, err)
		}
		m.add(jobs.WithPriority(Export.New("", ""), jobs.High))
		expect(b.t, countOpen(), alone)
	})
}

// An event from a transaction is staged until some process moves it into the log.
func TestOpenAndNewLeaveABacklogAlone(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		ctx := b.t.Context()
		db, _ := b.openCountedDB()
		client, txs := b.newClientOn(db)
		stream, err := client.EnsureStream(ctx, "mail", nil)
		must(b.t, err)
		group, err := stream.EnsureGroup(ctx, "workers", nil)
		must(b.t, err)
		backlog := slices.Repeat([]rheo.Event{Export.New("", "")}, 3000)
		must(b.t, txs.Run(ctx, func(tx *sql.Tx) error { return stream.AppendTx(ctx, txs.Tx(tx), backlog...) }))

		_, err = jobs.New(ctx, group, txs, nil) // also changes the default ordering
		must(b.t, err)
		moved := b.count("rheo_events")
		if moved > len(backlog)/2 {
			b.t.Errorf("New has moved %d of %d events, want at most one step's worth", moved, len(backlog))
		}
		_, err = jobs.Open(ctx, client, txs, "mail", nil)
		must(b.t, err)
		expect(b.t, b.count("rheo_events"), moved)
	})
}
