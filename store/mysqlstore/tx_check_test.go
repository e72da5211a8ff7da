package mysqlstore_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

// mysqlTx makes a transaction on MariaDB behave like one on MySQL, which ignores /*M! comments.
type mysqlTx struct {
	*sql.Tx
	preparesAll bool // as GORM does with PrepareStmt
}

func (tx mysqlTx) ExecContext(ctx context.Context, text string, args ...any) (sql.Result, error) {
	if tx.preparesAll && strings.Contains(text, "SAVEPOINT") {
		return nil, &mysql.MySQLError{Number: 1295, Message: "This command is not supported in the prepared statement protocol yet"}
	}
	return tx.Tx.ExecContext(ctx, strings.ReplaceAll(text, "/*M!", "/*"), args...)
}

func (tx mysqlTx) QueryContext(ctx context.Context, text string, args ...any) (*sql.Rows, error) {
	return tx.Tx.QueryContext(ctx, strings.ReplaceAll(text, "/*M!", "/*"), args...)
}

// TestRollbackIsDetectedAsOnMySQL runs MySQL's check even if only MariaDB is installed, on a server that reports a
// version of MySQL.
func TestRollbackIsDetectedAsOnMySQL(t *testing.T) {
	server := testservers.OwnMySQL(t, onServer([]string{"--version=8.4.0", "--loose-innodb-snapshot-isolation=OFF"}, nil)...)
	p := newProcess(t, server.DSN(server.CreateDatabase(t)), nil)
	ctx := t.Context()
	for _, preparesAll := range []bool{false, true} {
		p.appendTo(0)
		leases := p.fetchLeases(1)
		tx := mysqlTx{beginTx(t, p.db), preparesAll}
		execSQL(t, tx, "ROLLBACK") // as a deadlock does
		checkError(t, p.stream.AppendTx(ctx, mysqlstore.SQLTx(tx), rheo.Event{}), rheo.ErrUnavailable, "deadlock")
		checkError(t, p.ackInTx(tx, leases), rheo.ErrUnavailable, "deadlock")
		noError(t, tx.Commit())
		checkEqual(t, "unfinished events after the rollback", p.describeGroup().Unfinished, 1)

		tx = mysqlTx{beginTx(t, p.db), preparesAll}
		noError(t, p.ackInTx(tx, leases))
		noError(t, tx.Commit())
		checkEqual(t, "unfinished events after the retry", p.describeGroup().Unfinished, 0)
	}
}

func TestRoundTripsOfInTx(t *testing.T) {
	dsn := newDatabase(t)
	p := newProcess(t, dsn, nil)
	address := testservers.MySQL(t).Address()
	proxy := testservers.NewProxy(t, address)
	receiver := rheo.NewReceiver(p.stream.Group("g"), nil)
	defer receiver.Close()
	const beginAckAndCommit = 3
	for autocommit, want := range map[string]int64{
		"on":  beginAckAndCommit + tripsToCheckTx(),
		"off": beginAckAndCommit + tripsToCheckTx() + 2,
	} {
		db := openPool(t, strings.Replace(dsn, address, proxy.Address(), 1)+"?autocommit="+autocommit)
		txs := rheo.NewTransactor(db, db.BeginTx, nil)
		var trips int64
		for range 2 { // the first transaction also connects and reads the setting
			p.appendTo(0)
			deliveries, err := receiver.Receive(t.Context(), 1)
			noError(t, err)
			before := proxy.Trips()
			noError(t, txs.Run(t.Context(), func(*sql.Tx) error { return nil }, deliveries...))
			trips = proxy.Trips() - before
		}
		checkEqual(t, "round trips with autocommit "+autocommit, trips, want)
	}
}
