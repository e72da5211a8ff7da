package mysqlstore_test

import (
	"context"
	"database/sql"
	"testing"

	"github.com/go-sql-driver/mysql"
	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/testservers"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

func TestMain(m *testing.M) {
	_ = mysql.SetLogger(&mysql.NopLogger{}) // it would print each connection that a test cuts
	goleak.VerifyTestMain(testservers.Main(m))
}

func noError(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// newDatabase returns the connection string of an empty database.
func newDatabase(tb testing.TB) string {
	tb.Helper()
	server := testservers.MySQL(tb)
	return server.DSN(server.CreateDatabase(tb))
}

func openPool(tb testing.TB, dsn string) *sql.DB {
	tb.Helper()
	db, err := sql.Open("mysql", dsn)
	noError(tb, err)
	db.SetMaxOpenConns(32)
	db.SetMaxIdleConns(32)
	tb.Cleanup(func() { _ = db.Close() })
	return db
}

func execSQL(tb testing.TB, db mysqlstore.SQLExecutor, statement string, args ...any) {
	tb.Helper()
	_, err := db.ExecContext(context.WithoutCancel(tb.Context()), statement, args...)
	noError(tb, err)
}

func beginTx(tb testing.TB, db *sql.DB) *sql.Tx {
	tb.Helper()
	tx, err := db.BeginTx(tb.Context(), nil)
	noError(tb, err)
	tb.Cleanup(func() { _ = tx.Rollback() })
	return tx
}
