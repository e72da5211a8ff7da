// Package sqlitestoretest gives each of your tests its own store in a real SQLite database. Use it for
// transactional code, which rheotest's in-memory store cannot run:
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
// Each call creates a database in a temporary directory that is removed when the test ends.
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

// settings follows docs/guides/sqlite.md, in the syntax of both drivers. Each driver ignores the other's parameters.
const settings = "_txlock=immediate" +
	"&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)" +
	"&_busy_timeout=60000&_journal_mode=WAL&_synchronous=FULL"

// New creates the given streams, each with one partition, and returns a client and a pool for your own statements.
// Both are cleaned up when the test ends.
//
// Import your driver and pass its name: "sqlite" for modernc.org/sqlite, or "sqlite3" for github.com/mattn/go-sqlite3.
func New(tb testing.TB, driver string, streams ...string) (*rheo.Client, *sql.DB) {
	tb.Helper()
	file := filepath.ToSlash(filepath.Join(tb.TempDir(), "test.db"))
	// Escape the path, because it contains the test's name.
	file = strings.NewReplacer("%", "%25", "?", "%3F", "#", "%23").Replace(file)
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
