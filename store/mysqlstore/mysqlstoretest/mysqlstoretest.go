// Package mysqlstoretest gives each of your tests a store of its own in a real MySQL or MariaDB. Use it for code with transactions, which
// the memory store of package rheotest cannot run:
//
//	func TestPlaceOrder(t *testing.T) {
//		t.Parallel()
//		client, db := mysqlstoretest.New(t, os.Getenv("TEST_DSN"), "orders")
//		... // create your tables with db, and call your code
//		rheotest.RequireAppended(t, client.Stream("orders"), rheo.Filter{})
//	}
//
// Each call creates an empty database, and drops it when the test has ended. So your own tables are the test's, too.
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

// New returns a client that has the given streams, each with one partition, and a pool for your own statements. There is nothing to close.
//
// The DSN is a URL as for the command line tool, such as "mysql://app:secret@localhost/", or one of the driver, such as
// "app:secret@tcp(localhost)/". New keeps its parameters, and ignores its database and rheo_prefix. The user needs all
// privileges on the databases whose names begin with rheo_test_.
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

// openPool returns a pool for a database, which is closed when the test has ended.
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

// dropDatabase first ends the connections to the database, because a transaction that the test has left open would block the drop.
func dropDatabase(ctx context.Context, admin *sql.DB, name string) error {
	var ids sql.NullString
	err := admin.QueryRowContext(ctx, "SELECT GROUP_CONCAT(id SEPARATOR ' ') FROM information_schema.processlist WHERE db = ?", name).Scan(&ids)
	if err != nil {
		return err
	}
	for id := range strings.FieldsSeq(ids.String) {
		_, _ = admin.ExecContext(ctx, "KILL "+id) // it may just have ended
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
