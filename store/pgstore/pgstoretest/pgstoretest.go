// Package pgstoretest gives each of your tests a store of its own in a real PostgreSQL. Use it for code with transactions, which the
// memory store of package rheotest cannot run:
//
//	func TestPlaceOrder(t *testing.T) {
//		t.Parallel()
//		client, pool := pgstoretest.New(t, os.Getenv("TEST_DATABASE_URL"), "orders")
//		... // create your tables with pool, and call your code
//		rheotest.RequireAppended(t, client.Stream("orders"), rheo.Filter{})
//	}
//
// Each call creates an empty schema, and drops it when the test has ended. It is the only schema in the search_path of the pool. So your
// own tables are the test's, too, and a test cannot change the tables of the schema public by mistake.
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

// New returns a client that has the given streams, each with one partition, and a pool for your own statements. There is nothing to close.
//
// The URL is any connection string of pgx. If you have a pool, pass pool.Config().ConnString(). The role must be allowed to create schemas in
// the database. Connect directly, because a pooler does not pass on the search_path.
func New(tb testing.TB, url string, streams ...string) (*rheo.Client, *pgxpool.Pool) {
	tb.Helper()
	pool, err := pgxpool.NewWithConfig(tb.Context(), createSchema(tb, url))
	requireNoError(tb, "open a pool", err)
	tb.Cleanup(func() { closePool(tb, pool) })
	return newClient(tb, pgstore.New(pool, nil), streams), pool
}

// NewSQL is like [New], for code that uses database/sql, GORM or sqlx.
func NewSQL(tb testing.TB, url string, streams ...string) (*rheo.Client, *sql.DB) {
	tb.Helper()
	db := stdlib.OpenDB(*createSchema(tb, url).ConnConfig)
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

// createSchema creates a schema for the test, and returns the configuration of a pool that uses it.
func createSchema(tb testing.TB, url string) *pgxpool.Config {
	tb.Helper()
	if strings.TrimSpace(url) == "" { // pgx would connect to its default database
		tb.Fatalf("pgstoretest: the URL is empty; pass that of a database for tests, such as postgres://localhost/shop_test")
	}
	config, err := pgxpool.ParseConfig(url)
	requireNoError(tb, "read the URL", err)
	schema := "rheo_test_" + strings.ToLower(rand.Text())
	admin := config.ConnConfig.Copy()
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
	return config
}

func runStatements(ctx context.Context, config *pgx.ConnConfig, statements ...string) error {
	conn, err := pgx.ConnectConfig(ctx, config)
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

// closePool does not wait long. If a test has failed in the middle of a transaction, Close never returns, and would hide the failure.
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
