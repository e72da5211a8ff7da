package txtest_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/mysqlstore/mysqlstoretest"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/pgstore/pgstoretest"
	"github.com/rheo-go/rheo/store/sqlitestore"
	"github.com/rheo-go/rheo/store/sqlitestore/sqlitestoretest"
)

// These tests use the test kit as users do. They also try typed events in the transactions of each database.

var (
	soldInEuros = rheo.NewType[int]("sold")
	soldInCents = rheo.NewType[int]("sold.v2", rheo.Upgrade(soldInEuros, func(euros int) (int, error) { return 100 * euros, nil }))
)

var errNegative = errors.New("the sum is negative")

func insertSale(cents int) string { return fmt.Sprintf("INSERT INTO sales (cents) VALUES (%d)", cents) }

// kitStore has the results of the kit for one test.
type kitStore struct {
	client *rheo.Client
	db     *sql.DB
	bind   func(*sql.Tx) rheo.Tx
	book   rheo.Handler // inserts a sale, and then fails if it is negative
}

func bookSale(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, cents int) error {
	if _, err := tx.ExecContext(ctx, insertSale(cents)); err != nil || cents >= 0 {
		return err
	}
	return errNegative
}

func bookSaleWithPgx(ctx context.Context, tx pgx.Tx, _ *rheo.Delivery, cents int) error {
	if _, err := tx.Exec(ctx, insertSale(cents)); err != nil || cents >= 0 {
		return err
	}
	return errNegative
}

func TestKitOnPostgres(t *testing.T) {
	t.Parallel()
	url := testservers.Postgres(t).Database(t)
	admin := drivers[0].openForTest(t, url)
	_, err := admin.ExecContext(t.Context(), "CREATE TABLE sales (cents integer)")
	must(t, err)
	t.Cleanup(func() {
		expectCount(t, admin, "SELECT count(*) FROM pg_namespace WHERE nspname LIKE 'rheo%'", 0)
		expectCount(t, admin, "SELECT count(*) FROM public.sales", 0)
	})
	bind := func(tx *sql.Tx) rheo.Tx { return pgstore.SQLTx(tx) }
	t.Run("pgx", func(t *testing.T) {
		t.Parallel()
		client, pool := pgstoretest.New(t, url, "sales")
		db := stdlib.OpenDBFromPool(pool)
		defer db.Close()
		useKit(t, kitStore{client, db, bind, handleInPgxTx(pool, bookSaleWithPgx)})
	})
	t.Run("from a pool", func(t *testing.T) {
		t.Parallel()
		config, err := pgxpool.ParseConfig(url)
		must(t, err)
		user := config.ConnConfig.User
		config.ConnConfig.User = "nobody"
		config.BeforeConnect = func(_ context.Context, c *pgx.ConnConfig) error {
			c.User = user
			return nil
		}
		config.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
			_, err := conn.Exec(ctx, "SET search_path = public")
			return err
		}
		shared, err := pgxpool.NewWithConfig(t.Context(), config)
		must(t, err)
		defer shared.Close()
		client, pool := pgstoretest.NewFromPool(t, shared, "sales")
		db := stdlib.OpenDBFromPool(pool)
		defer db.Close()
		useKit(t, kitStore{client, db, bind, handleInPgxTx(pool, bookSaleWithPgx)})
	})
	t.Run("sql", func(t *testing.T) {
		t.Parallel()
		client, db := pgstoretest.NewSQL(t, url, "sales")
		useKit(t, kitStore{client, db, bind, handleInSQLTx(db, bookSale)})
	})
	t.Run("a transaction is left open", func(t *testing.T) {
		t.Parallel()
		var tx pgx.Tx
		lasting := context.WithoutCancel(t.Context())
		t.Cleanup(func() { _ = tx.Rollback(lasting) }) // after the kit has cleaned up
		client, pool := pgstoretest.New(t, url, "sales")
		var err error
		tx, err = pool.Begin(lasting)
		must(t, err)
		must(t, client.Stream("sales").AppendTx(lasting, pgstore.PgxTx(tx), rheo.Event{}))
	})
}

func TestKitOnMySQL(t *testing.T) {
	t.Parallel()
	server := testservers.MySQL(t)
	admin, err := sql.Open("mysql", server.DSN(""))
	must(t, err)
	t.Cleanup(func() {
		expectCount(t, admin, `SELECT count(*) FROM information_schema.schemata WHERE schema_name LIKE 'rheo\_test\_%'`, 0)
		must(t, admin.Close())
	})
	t.Run("outbox", func(t *testing.T) {
		t.Parallel()
		client, db := mysqlstoretest.New(t, server.DSN("ignored"), "sales")
		useKit(t, kitStore{client, db, func(tx *sql.Tx) rheo.Tx { return mysqlstore.SQLTx(tx) }, handleInSQLTx(db, bookSale)})
	})
	for name, url := range map[string]string{
		"URL":         server.URL("ignored") + "?rheo_prefix=ignored_&wait_timeout=77",
		"URL, socket": "mariadb://root@/?wait_timeout=77&socket=" + server.Socket(),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, db := mysqlstoretest.New(t, url, "sales")
			expectCount(t, db, "SELECT @@wait_timeout", 77)
		})
	}
	t.Run("a transaction is left open", func(t *testing.T) {
		t.Parallel()
		var tx *sql.Tx
		lasting := context.WithoutCancel(t.Context())
		t.Cleanup(func() { _ = tx.Rollback() }) // after the kit has cleaned up
		client, db := mysqlstoretest.New(t, server.DSN(""), "sales")
		var err error
		tx, err = db.BeginTx(lasting, nil)
		must(t, err)
		must(t, client.Stream("sales").AppendTx(lasting, mysqlstore.SQLTx(tx), rheo.Event{}))
	})
}

func TestKitOnSQLite(t *testing.T) {
	t.Parallel()
	for range 2 { // the second one has # in its name
		t.Run("100%41", func(t *testing.T) {
			t.Parallel()
			client, db := sqlitestoretest.New(t, "sqlite3", "sales")
			useKit(t, kitStore{client, db, func(tx *sql.Tx) rheo.Tx { return sqlitestore.SQLTx(tx) }, handleInSQLTx(db, bookSale)})
		})
	}
}

func expectCount(t *testing.T, db *sql.DB, query string, want int) {
	t.Helper()
	var got int
	must(t, db.QueryRowContext(context.WithoutCancel(t.Context()), query).Scan(&got))
	if got != want {
		t.Errorf("%s: got %d, want %d", query, got, want)
	}
}

func useKit(t *testing.T, s kitStore) {
	t.Helper()
	ctx, sales := t.Context(), s.client.Stream("sales")
	_, err := s.db.ExecContext(ctx, "CREATE TABLE sales (cents integer)")
	must(t, err)
	expectResult := func(got any, want string, cents int) {
		t.Helper()
		if fmt.Sprint(got) != want {
			t.Errorf("got %v, want %s", got, want)
		}
		expectCount(t, s.db, "SELECT coalesce(sum(cents), 0) FROM sales", cents)
	}
	handler := rheo.Route(soldInCents.HandleWith(s.book))

	tx, err := s.db.BeginTx(ctx, nil)
	must(t, err)
	must(t, sales.AppendTx(ctx, s.bind(tx), soldInEuros.New("alice", 12)))
	must(t, sales.ScheduleTx(ctx, s.bind(tx), rheo.ScheduledEvent{At: time.Now().Add(time.Hour), Event: soldInCents.New("alice", 34)}))
	must(t, tx.Commit())
	group, err := sales.EnsureGroup(ctx, "books", &rheo.GroupConfig{MaxAttempts: 1})
	must(t, err)
	expectResult(rheotest.Consume(t, group, handler), "[acknowledge]", 1200)
	rheotest.Advance(t, s.client, time.Hour)
	expectResult(rheotest.Consume(t, group, handler), "[acknowledge]", 1234)

	stored := rheotest.RequireAppended(t, sales, rheo.Filter{Types: soldInEuros.Names()})
	expectResult(rheotest.HandleIn(t, s.client, handler, stored), "acknowledge", 2434)
	expectResult(rheotest.HandleIn(t, s.client, handler, stored), "acknowledge", 3634)
	expectResult(rheotest.HandleIn(t, s.client, handler, soldInCents.New("bob", -1)), "retry: the sum is negative", 3634)
	expectResult(rheotest.Payloads(t, sales, soldInCents), "[1200 34]", 3634)

	commit := func(_ context.Context, tx *sql.Tx, _ *rheo.Delivery, _ int) error { return tx.Commit() }
	commits := rheo.HandleJSON(rheo.InTx(rheo.NewTransactor(s.db, s.db.BeginTx, nil), commit))
	result := rheotest.HandleIn(t, s.client, commits, stored)
	if result.Outcome != "retry" || !strings.Contains(result.String(), saysEnded) {
		t.Errorf("a handler that commits: %v", result)
	}
}

// fatalRecorder keeps the message with which the kit ends a test.
type fatalRecorder struct {
	testing.TB
	message chan string
}

// Context has ended, so that the kit connects to nothing, also if it fails to refuse an argument.
func (r fatalRecorder) Context() context.Context {
	ctx, cancel := context.WithCancel(r.TB.Context())
	cancel()
	return ctx
}

func (r fatalRecorder) Fatalf(format string, args ...any) {
	r.message <- fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestKitExplainsBadArguments(t *testing.T) {
	t.Parallel()
	for want, open := range map[string]func(testing.TB){
		"the URL is empty":    func(tb testing.TB) { tb.Helper(); pgstoretest.New(tb, "") },
		"cannot read the URL": func(tb testing.TB) { tb.Helper(); pgstoretest.NewSQL(tb, "postgres://%") },
		"the DSN is empty":    func(tb testing.TB) { tb.Helper(); mysqlstoretest.New(tb, " ") },
		"cannot read the DSN": func(tb testing.TB) { tb.Helper(); mysqlstoretest.New(tb, "no slash") },
		"write mysql://USER":  func(tb testing.TB) { tb.Helper(); mysqlstoretest.New(tb, "mysql://app:100%@127.0.0.1/") },
		"unknown driver":      func(tb testing.TB) { tb.Helper(); sqlitestoretest.New(tb, "missing") },
	} {
		r := fatalRecorder{TB: t, message: make(chan string, 1)}
		go func() {
			defer close(r.message)
			open(r)
		}()
		if got := <-r.message; !strings.Contains(got, want) {
			t.Errorf("the kit says %q, want %q", got, want)
		}
	}
}
