package jobstest_test

import (
	"context"
	"database/sql/driver"
)

// loggingConnector logs the statements of a pool. Its connections can only prepare statements, so that all of them
// pass through loggingStatement.
type loggingConnector struct {
	driver driver.Driver
	url    string
	log    statementLog
}

func (c *loggingConnector) Driver() driver.Driver { return c.driver }

func (c *loggingConnector) Connect(context.Context) (driver.Conn, error) {
	conn, err := c.driver.Open(c.url)
	return loggingConn{conn, conn.(driver.ConnBeginTx), &c.log}, err
}

type loggingConn struct {
	driver.Conn
	driver.ConnBeginTx
	log *statementLog
}

func (c loggingConn) Prepare(query string) (driver.Stmt, error) {
	statement, err := c.Conn.Prepare(query)
	return loggingStatement{statement, query, c.log}, err
}

type loggingStatement struct {
	driver.Stmt
	query string
	log   *statementLog
}

func (s loggingStatement) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	s.log.add(s.query)
	return s.Stmt.(driver.StmtExecContext).ExecContext(ctx, args)
}

func (s loggingStatement) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	s.log.add(s.query)
	return s.Stmt.(driver.StmtQueryContext).QueryContext(ctx, args)
}
