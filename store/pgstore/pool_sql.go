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
)

// sqlPool is the [connSource] for a *sql.DB. The store needs batches, which database/sql lacks, so each call borrows a
// connection and uses the pgx connection inside it.
type sqlPool struct {
	db     *sql.DB
	life   *storeparts.Lifetime
	resets *storeparts.Throttle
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

type sqlConn struct {
	pool sqlPool
	conn *sql.Conn
}

func (c sqlConn) use(run func(*pgx.Conn) error) (err error) {
	_ = c.conn.Raw(func(inner any) error { // Raw can return only the errors below, since we own the connection
		var conn *pgx.Conn
		if conn, err = unwrapConn(inner); err != nil {
			return err
		}
		err = run(conn)
		// Once ctx is cancelled, pgx sends no rollback, and the transaction would keep its locks until the connection
		// is used again.
		if isReadOnly(err) || conn.IsClosed() || conn.PgConn().TxStatus() != 'I' {
			return driver.ErrBadConn // makes the pool close the connection
		}
		return nil
	})
	return err
}

func (c sqlConn) giveBack(ctx context.Context, failure error) {
	_ = c.conn.Close() // fails only if the connection is already closed
	if isReadOnly(failure) && c.pool.resets.Allow() {
		storeparts.DiscardIdleConns(ctx, c.pool.db)
	}
}

// unwrapConn returns the pgx connection inside a driver's connection. It avoids naming pgx's driver type, because
// importing that package would register the driver.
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

// connect copies the settings of a pooled connection, because database/sql doesn't expose the driver's hooks. If the
// server rejects that connection's password, connect makes the pool open a new connection, whose hooks can supply a
// fresh one.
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

// connectBeside checks out borrow pooled connections, and then connects with the settings of the next one.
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
	config.OnNotification = nil // this callback would send notifications to the pooled connection
	return pgx.ConnectConfig(ctx, config)
}

func (s sqlPool) isFull() bool {
	stats := s.db.Stats()
	return stats.MaxOpenConnections > 0 && stats.OpenConnections >= stats.MaxOpenConnections
}

func (s sqlPool) closeDetached(conn *pgx.Conn) { closeInBackground(s.life, conn) }
