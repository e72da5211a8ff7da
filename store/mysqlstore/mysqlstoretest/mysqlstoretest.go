// Package mysqlstoretest gives each of your tests its own store on a real MySQL or MariaDB server. Use it for
// transactional code, which rheotest's in-memory store cannot run:
//
//	func TestPlaceOrder(t *testing.T) {
//		t.Parallel()
//		client, db := mysqlstoretest.New(t, os.Getenv("TEST_DSN"), "orders")
//		... // create your tables with db, and call your code
//		rheotest.RequireAppended(t, client.Stream("orders"), rheo.Filter{})
//	}
//
// Each call creates an empty database and drops it when the test ends, so the tables that you create are also
// private to the test.
package mysqlstoretest

import (
	"context"
	"crypto/rand"
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

// New creates the given streams, each with one partition, and returns a client and a pool for your own statements.
// Both are cleaned up when the test ends.
//
// Pass either a URL as accepted by the rheo command, such as "mysql://app:secret@localhost/", or a driver DSN, such
// as "app:secret@tcp(localhost)/". New ignores the database name and rheo_prefix, and keeps all other parameters.
// The user needs all privileges on databases whose names start with rheo_test_.
func New(tb testing.TB, dsn string, streams ...string) (*rheo.Client, *sql.DB) {
	tb.Helper()
	if strings.TrimSpace(dsn) == "" { // the driver would connect to its default server
		tb.Fatalf("mysqlstoretest: the DSN is empty; pass that of a server for tests, such as app:secret@tcp(localhost)/")
	}
	name := "rheo_test_" + strings.ToLower(rand.Text())
	admin := openPool(tb, dsn, "")
	admin.SetMaxIdleConns(0)
	_, err := admin.ExecContext(tb.Context(), "CREATE DATABASE "+name)
	requireNoError(tb, "create a database", err)
	tb.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(tb.Context()), time.Minute)
		defer cancel()
		if err := dropDatabase(ctx, admin, name); err != nil {
			tb.Errorf("mysqlstoretest: cannot drop the database %s: %v", name, err)
		}
	})

	db := openPool(tb, dsn, name)
	db.SetMaxIdleConns(4)
	store := mysqlstore.New(db, nil)
	tb.Cleanup(func() { _ = store.Close() })
	requireNoError(tb, "create the tables", store.EnsureSchema(tb.Context()))
	return rheotest.NewClient(tb, store, streams...), db
}

func openPool(tb testing.TB, dsn, database string) *sql.DB {
	tb.Helper()
	config, err := parseAddress(dsn)
	requireNoError(tb, "read the DSN", err)
	config.DBName = database
	connector, err := mysql.NewConnector(config)
	requireNoError(tb, "read the DSN", err)
	db := sql.OpenDB(connector)
	tb.Cleanup(func() { _ = db.Close() })
	return db
}

// dropDatabase first kills the database's connections, because a transaction that the test left open would block the
// drop.
func dropDatabase(ctx context.Context, admin *sql.DB, name string) error {
	var ids sql.NullString
	err := admin.QueryRowContext(ctx, "SELECT GROUP_CONCAT(id SEPARATOR ' ') FROM information_schema.processlist WHERE db = ?", name).Scan(&ids)
	if err != nil {
		return err
	}
	for id := range strings.FieldsSeq(ids.String) {
		_, _ = admin.ExecContext(ctx, "KILL "+id) // the connection may have just closed
	}
	_, err = admin.ExecContext(ctx, "DROP DATABASE "+name)
	return err
}

func requireNoError(tb testing.TB, task string, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatalf("mysqlstoretest: cannot %s: %v", task, err)
	}
}
