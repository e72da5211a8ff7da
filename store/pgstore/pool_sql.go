package pgstore

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/storekit"
)

// With NewSQL, your pool is a *sql.DB. The store needs batches, which database/sql lacks. So for each call it borrows a
// connection, and uses the pgx connection inside it.

// sqlPool lends the connections of pgx that a pool of database/sql has inside.
type sqlPool struct {
	db     *sql.DB
	life   *storekit.Lifetime
	resets *storekit.Throttle
}

func (s sqlPool) withConn(ctx context.Context, run func(*pgx.Conn) error) error {
	return borrowFor(ctx, s, run)
}

func (s sqlPool) borrow(ctx context.Context) (borrowedConn, error) {
	conn, err := s.db.Conn(ctx)
	if err != nil {
		return nil, cmp.Or(s.describe().ExplainTimeout(ctx), storeError(ctx, err, reading))
	}
	return sqlConn{s, conn}, nil
}

func (s sqlPool) describe() storeparts.Pool { return storeparts.DescribeSQLPool(s.db) }

// sqlConn is a [borrowedConn] of a sqlPool.
type sqlConn struct {
	pool sqlPool
	conn *sql.Conn
}

func (c sqlConn) use(run func(*pgx.Conn) error) (err error) {
	_ = c.conn.Raw(func(inner any) error { // it returns only the errors below, because nobody else has the connection
		var conn *pgx.Conn
		if conn, err = unwrapConn(inner); err != nil {
			return err
		}
		err = run(conn)
		// After ctx has ended, pgx sends no rollback. The transaction would keep its locks until somebody uses the connection again.
		if isReadOnly(err) || conn.IsClosed() || conn.PgConn().TxStatus() != 'I' {
			return driver.ErrBadConn // makes the pool close it
		}
		return nil
	})
	return err
}

func (c sqlConn) giveBack(ctx context.Context, failure error) {
	_ = c.conn.Close() // it fails only if the connection is closed already
	if isReadOnly(failure) && c.pool.resets.Allow() {
		storekit.DiscardIdleConns(ctx, c.pool.db)
	}
}

// unwrapConn does not name the type of pgx's driver, because to import its package would register the driver.
func unwrapConn(inner any) (*pgx.Conn, error) {
	switch c := inner.(type) {
	case interface{ Conn() *pgx.Conn }:
		return c.Conn(), nil
	case interface{ Raw() driver.Conn }: // a driver that adds tracing, such as otelsql
		return unwrapConn(c.Raw())
	}
	return nil, fmt.Errorf(`%w: the database has connections of the type %T; open it with the driver "pgx" of github.com/jackc/pgx/v5/stdlib, `+
		"or pass a pgx pool to pgstore.New", rheo.ErrInvalid, inner)
}

// connect copies the settings of a connection of the pool, because database/sql does not show its hooks. If the server refuses the password
// of that connection, it makes the pool open a new one, for which the hooks run.
func (s sqlPool) connect(ctx context.Context) (*pgx.Conn, error) {
	const (
		codeNotAuthorized = "28000"
		codeWrongPassword = "28P01"
	)
	conn, err := s.connectBeside(ctx, 0)
	if !hasCode(err, codeNotAuthorized, codeWrongPassword) {
		return conn, err
	}
	if s.isFull() {
		return nil, fmt.Errorf("%w; the pool is full, so the listener cannot get a new password; set Options.ConnectListener", err)
	}
	return s.connectBeside(ctx, s.db.Stats().Idle)
}

// connectBeside borrows so many connections, and copies the settings of the next one.
func (s sqlPool) connectBeside(ctx context.Context, borrow int) (*pgx.Conn, error) {
	var config *pgx.ConnConfig
	var read func(*pgx.Conn) error
	read = func(conn *pgx.Conn) error {
		config = conn.Config()
		if borrow == 0 || s.db.Stats().Idle == 0 && s.isFull() {
			return nil
		}
		borrow--
		return s.withConn(ctx, read)
	}
	if err := s.withConn(ctx, read); err != nil {
		return nil, err
	}
	config.OnNotification = nil // it would pass the notifications to the borrowed connection
	return pgx.ConnectConfig(ctx, config)
}

func (s sqlPool) isFull() bool {
	stats := s.db.Stats()
	return stats.MaxOpenConnections > 0 && stats.OpenConnections >= stats.MaxOpenConnections
}

func (s sqlPool) closeAside(conn *pgx.Conn) { closeInBackground(s.life, conn) }
