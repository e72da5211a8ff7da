package jobstest_test

import (
	"context"
	"database/sql/driver"
	"sync/atomic"
)

// countingConnector counts the statements of a pool. Its connections can only prepare statements, so that all of them
// pass through countingStatement.
type countingConnector struct {
	driver driver.Driver
	url    string
	count  atomic.Int64
}

func (c *countingConnector) Driver() driver.Driver { return c.driver }

func (c *countingConnector) Connect(context.Context) (driver.Conn, error) {
	conn, err := c.driver.Open(c.url)
	return countingConn{conn, conn.(driver.ConnBeginTx), &c.count}, err
}

type countingConn struct {
	driver.Conn
	driver.ConnBeginTx
	count *atomic.Int64
}

func (c countingConn) Prepare(query string) (driver.Stmt, error) {
	statement, err := c.Conn.Prepare(query)
	return countingStatement{statement, c.count}, err
}

type countingStatement struct {
	driver.Stmt
	count *atomic.Int64
}

func (s countingStatement) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	s.count.Add(1)
	return s.Stmt.(driver.StmtExecContext).ExecContext(ctx, args)
}

func (s countingStatement) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	s.count.Add(1)
	return s.Stmt.(driver.StmtQueryContext).QueryContext(ctx, args)
}
