// Package sqlitestoretest gives each of your tests a store of its own in a real SQLite. Use it for code with transactions, which the memory
// store of package rheotest cannot run:
//
//	import _ "modernc.org/sqlite"
//
//	func TestPlaceOrder(t *testing.T) {
//		t.Parallel()
//		client, db := sqlitestoretest.New(t, "sqlite", "orders")
//		... // create your tables with db, and call your code
//		rheotest.RequireAppended(t, client.Stream("orders"), rheo.Filter{})
//	}
//
// Each call creates a database in a temporary directory of the test.
package sqlitestoretest

import (
	"database/sql"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// settings are those of docs/guides/sqlite.md, in the spelling of each driver. A driver ignores the parameters of the others.
const settings = "_txlock=immediate" +
	"&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)" +
	"&_busy_timeout=60000&_journal_mode=WAL&_synchronous=FULL"

// New returns a client that has the given streams, each with one partition, and a pool for your own statements. There is nothing to close.
//
// Import your driver, and pass its name: "sqlite" for modernc.org/sqlite, or "sqlite3" for github.com/mattn/go-sqlite3.
func New(tb testing.TB, driver string, streams ...string) (*rheo.Client, *sql.DB) {
	tb.Helper()
	file := filepath.ToSlash(filepath.Join(tb.TempDir(), "test.db"))
	file = strings.NewReplacer("%", "%25", "?", "%3F", "#", "%23").Replace(file) // the path has the name of the test
	db, err := sql.Open(driver, "file:"+file+"?"+settings)
	if err != nil {
		tb.Fatalf("sqlitestoretest: cannot open a database: %v", err)
	}
	store := sqlitestore.New(db, nil)
	tb.Cleanup(func() {
		_ = store.Close()
		_ = db.Close()
	})
	if err := store.EnsureSchema(tb.Context()); err != nil {
		tb.Fatalf("sqlitestoretest: cannot create the tables: %v", err)
	}
	return rheotest.NewClient(tb, store, streams...), db
}
