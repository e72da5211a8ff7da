package mysqlstore_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/storetest"
)

// abortingConnector answers the first query with each list of columns as a node of Galera can when it aborts the
// statement: with a row of NULLs, and then with the error.
type abortingConnector struct {
	driver.Connector
	seen sync.Map
}

type queryingConn interface {
	driver.Conn
	driver.ExecerContext
	driver.QueryerContext
}

type abortingConn struct {
	queryingConn
	seen *sync.Map
}

func (c *abortingConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return abortingConn{conn.(queryingConn), &c.seen}, nil
}

func (c abortingConn) QueryContext(ctx context.Context, text string, args []driver.NamedValue) (driver.Rows, error) {
	rows, err := c.queryingConn.QueryContext(ctx, text, args)
	if err != nil {
		return nil, err
	}
	if _, ok := c.seen.LoadOrStore(string(rheo.JSON(rows.Columns())), true); ok {
		return rows, nil
	}
	return &abortedRows{Rows: rows}, nil
}

type abortedRows struct {
	driver.Rows
	hasSentRow bool
}

func (r *abortedRows) Next([]driver.Value) error {
	if r.hasSentRow {
		return &mysql.MySQLError{Number: 1213, Message: "Deadlock found when trying to get lock"}
	}
	r.hasSentRow = true
	return nil
}

func TestStatementAbortedWithinARowRunsAgain(t *testing.T) {
	dsn := newDatabase(t) + oneByOne
	options := &mysqlstore.Options{Clock: storetest.NewClock()}
	p := newProcess(t, dsn, options)
	config, err := mysql.ParseDSN(dsn)
	noError(t, err)
	connector, err := mysql.NewConnector(config)
	noError(t, err)
	db := sql.OpenDB(&abortingConnector{Connector: connector})
	defer db.Close()
	aborted := &process{tb: t, store: mysqlstore.New(db, options), stream: p.stream}
	defer func() { noError(t, aborted.store.Close()) }()

	aborted.appendTo(0, 0, 1)
	leases := aborted.fetchLeases(3)
	noError(t, aborted.settleLocked(store.Reject, leases[:1]))
	aborted.ackLeases(leases[1:2])
	groups, err := aborted.store.Groups(t.Context(), "orders")
	noError(t, err)
	checkEqual(t, "unfinished events", groups[0].Unfinished, 1)
}
