// Package pgstoretest gives each of your tests its own store in a real PostgreSQL database. Use it for
// transactional code, which rheotest's in-memory store cannot run:
//
//	func TestPlaceOrder(t *testing.T) {
//		t.Parallel()
//		client, pool := pgstoretest.New(t, os.Getenv("TEST_DATABASE_URL"), "orders")
//		... // create your tables with pool, and call your code
//		rheotest.RequireAppended(t, client.Stream("orders"), rheo.Filter{})
//	}
//
// Each call creates an empty schema and drops it when the test ends. It is the only schema in the pool's
// search_path, so the tables that you create are also private to the test, and the test cannot modify the public
// schema by mistake.
package pgstoretest

import (
	"context"
	"crypto/rand"
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/pgstore"
)

// New creates the given streams, each with one partition, and returns a client and a pool for your own statements.
// Both are cleaned up when the test ends.
//
// The URL can be any pgx connection string, and its role must be allowed to create schemas. Connect directly to the
// database, because poolers do not forward the search_path.
func New(tb testing.TB, url string, streams ...string) (*rheo.Client, *pgxpool.Pool) {
	tb.Helper()
	return newWithConfig(tb, parseURL(tb, url), streams)
}

// NewFromPool is like [New], but takes an existing pool. The test gets its own pool with the same configuration,
// including hooks such as BeforeConnect and AfterConnect. Your pool is not modified.
func NewFromPool(tb testing.TB, pool *pgxpool.Pool, streams ...string) (*rheo.Client, *pgxpool.Pool) {
	tb.Helper()
	if pool == nil {
		tb.Fatalf("pgstoretest: the pool is nil; pass one for a database for tests")
	}
	return newWithConfig(tb, pool.Config(), streams)
}

func newWithConfig(tb testing.TB, config *pgxpool.Config, streams []string) (*rheo.Client, *pgxpool.Pool) {
	tb.Helper()
	useOwnSchema(tb, config)
	pool, err := pgxpool.NewWithConfig(tb.Context(), config)
	requireNoError(tb, "open a pool", err)
	tb.Cleanup(func() { closePool(tb, pool) })
	return newClient(tb, pgstore.New(pool, nil), streams), pool
}

// NewSQL is like [New], for code that uses database/sql, GORM or sqlx.
func NewSQL(tb testing.TB, url string, streams ...string) (*rheo.Client, *sql.DB) {
	tb.Helper()
	config := parseURL(tb, url)
	useOwnSchema(tb, config)
	db := stdlib.OpenDB(*config.ConnConfig)
	db.SetMaxIdleConns(4)
	tb.Cleanup(func() { _ = db.Close() })
	return newClient(tb, pgstore.NewSQL(db, nil), streams), db
}

func newClient(tb testing.TB, store *pgstore.Store, streams []string) *rheo.Client {
	tb.Helper()
	tb.Cleanup(func() { _ = store.Close() })
	requireNoError(tb, "create the tables", store.EnsureSchema(tb.Context()))
	return rheotest.NewClient(tb, store, streams...)
}

func parseURL(tb testing.TB, url string) *pgxpool.Config {
	tb.Helper()
	if strings.TrimSpace(url) == "" { // pgx would connect to its default database
		tb.Fatalf("pgstoretest: the URL is empty; pass that of a database for tests, such as postgres://localhost/shop_test")
	}
	config, err := pgxpool.ParseConfig(url)
	requireNoError(tb, "read the URL", err)
	return config
}

// useOwnSchema creates a schema for the test, and changes the configuration so that its connections use it.
func useOwnSchema(tb testing.TB, config *pgxpool.Config) {
	tb.Helper()
	schema := "rheo_test_" + strings.ToLower(rand.Text())
	admin := config.Copy()
	requireNoError(tb, "create a schema", runStatements(tb.Context(), admin, "CREATE SCHEMA "+schema))
	tb.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(tb.Context()), time.Minute)
		defer cancel()
		// A transaction that the test has left open would block the drop.
		terminate := "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = '" + schema + "'"
		if err := runStatements(ctx, admin, terminate, "DROP SCHEMA "+schema+" CASCADE"); err != nil {
			tb.Errorf("pgstoretest: cannot drop the schema %s: %v", schema, err)
		}
	})
	config.ConnConfig.RuntimeParams["search_path"] = schema
	config.ConnConfig.RuntimeParams["application_name"] = schema
	afterConnect := config.AfterConnect
	if afterConnect == nil {
		return
	}
	config.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
		if err := afterConnect(ctx, conn); err != nil {
			return err
		}
		_, err := conn.Exec(ctx, "SET search_path = "+schema) // the user's hook may have set a different search_path
		return err
	}
}

func runStatements(ctx context.Context, config *pgxpool.Config, statements ...string) error {
	connConfig := config.ConnConfig.Copy()
	if config.BeforeConnect != nil { // the hook may supply the password
		if err := config.BeforeConnect(ctx, connConfig); err != nil {
			return err
		}
	}
	conn, err := pgx.ConnectConfig(ctx, connConfig)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	for _, statement := range statements {
		if _, err := conn.Exec(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

// closePool closes the pool, but waits only briefly. If a test failed in the middle of a transaction, Close would block
// forever and hide the failure.
func closePool(tb testing.TB, pool *pgxpool.Pool) {
	tb.Helper()
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		pool.Close()
	}()
	select {
	case <-closed:
	case <-time.After(2 * time.Second):
		tb.Logf("pgstoretest: a connection of the pool is still in use; has the test left a transaction or rows open?")
	}
}

func requireNoError(tb testing.TB, task string, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatalf("pgstoretest: cannot %s: %v", task, err)
	}
}
