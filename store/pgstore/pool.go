package pgstore

import (
	"cmp"
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// The user's pgx pool must stay usable after a failover, and two things get in the way. When a call to a vanished
// server is interrupted, pgxpool closes the connection but keeps its slot occupied for up to 15 seconds. And a
// connection to a former primary looks healthy, but is read-only. This file closes both kinds of connection early.

// pgxPool is the [connSource] for a pgx pool.
type pgxPool struct {
	*pgxpool.Pool
	life *storeparts.Lifetime
	// acquiring is a semaphore for calls that are waiting for a connection. The pool may ping a connection before
	// handing it out, and if the server is unresponsive, that ties up a slot that we can't free. The semaphore limits
	// this loss to half of the pool.
	acquiring chan struct{}
	resets    storeparts.Throttle
}

func newPgxPool(pool *pgxpool.Pool, life *storeparts.Lifetime) *pgxPool {
	return &pgxPool{Pool: pool, life: life, acquiring: make(chan struct{}, max(1, pool.Stat().MaxConns()/2))}
}

func (c *pgxPool) withConn(ctx context.Context, run func(*pgx.Conn) error) error {
	return borrowFor(ctx, c, run)
}

func (c *pgxPool) borrow(ctx context.Context) (borrowedConn, error) {
	conn, err := c.acquireConn(ctx)
	if err != nil {
		return nil, cmp.Or(c.describe().ExplainTimeout(ctx), storeError(ctx, err, reading))
	}
	return pgxConn{c, conn}, nil
}

func (c *pgxPool) describe() storeparts.Pool { return describePool(c.Pool) }

type pgxConn struct {
	pool *pgxPool
	conn *pgxpool.Conn
}

func (c pgxConn) use(run func(*pgx.Conn) error) error { return run(c.conn.Conn()) }

func (c pgxConn) giveBack(ctx context.Context, failure error) {
	c.pool.releaseConn(ctx, c.conn, failure)
}

// silence is how long we wait before suspecting that a server is lost. A healthy one closes a connection much faster.
const silence = 250 * time.Millisecond

func (c *pgxPool) acquireConn(ctx context.Context) (*pgxpool.Conn, error) {
	select {
	case c.acquiring <- struct{}{}:
		defer func() { <-c.acquiring }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	start := time.Now()
	conn, err := c.Acquire(ctx)
	if err != nil && ctx.Err() != nil && time.Since(start) > silence {
		c.closeLostConns(ctx) // the delay may have been a lost server rather than a full pool
	}
	return conn, err
}

// releaseConn returns a connection to the pool. If its call was interrupted, pgx is already closing it and waiting for
// the server. When the server doesn't answer, releaseConn frees the connection's slot, and checks whether the idle
// connections are lost too.
//
// After a read-only error it closes all connections, because the pool would otherwise keep them for an hour.
func (c *pgxPool) releaseConn(ctx context.Context, conn *pgxpool.Conn, failure error) {
	if isReadOnly(failure) {
		c.closeDetached(conn.Hijack())
		if c.resets.Allow() {
			c.Reset()
		}
		return
	}
	if conn.Conn().IsClosed() && !isClosedWithin(conn.Conn(), silence) {
		c.closeDetached(conn.Hijack())
		c.closeLostConns(ctx)
		return
	}
	conn.Release()
}

// closeLostConns resets the pool if an idle connection doesn't answer a ping. A server that is merely busy must not
// trigger this: new connections are expensive, so even more calls would time out and the server would never recover.
func (c *pgxPool) closeLostConns(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*silence)
	defer cancel()
	idle := c.AcquireAllIdle(ctx)
	if len(idle) == 0 {
		return
	}
	for _, conn := range idle[1:] {
		conn.Release()
	}
	if idle[0].Ping(ctx) == nil {
		idle[0].Release()
		return
	}
	c.closeDetached(idle[0].Hijack())
	c.Reset()
}

func isClosedWithin(conn *pgx.Conn, limit time.Duration) bool {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-conn.PgConn().CleanupDone():
		return true
	case <-timer.C:
		return false
	}
}

func (c *pgxPool) connect(ctx context.Context) (*pgx.Conn, error) {
	config := c.Config()
	if config.BeforeConnect != nil {
		if err := config.BeforeConnect(ctx, config.ConnConfig); err != nil {
			return nil, err
		}
	}
	conn, err := pgx.ConnectConfig(ctx, config.ConnConfig)
	if err != nil || config.AfterConnect == nil {
		return conn, err
	}
	if err := config.AfterConnect(ctx, conn); err != nil {
		c.closeDetached(conn)
		return nil, err
	}
	return conn, nil
}

func (c *pgxPool) closeDetached(conn *pgx.Conn) {
	if beforeClose := c.Config().BeforeClose; beforeClose != nil {
		beforeClose(conn)
	}
	closeInBackground(c.life, conn)
}

func closeInBackground(life *storeparts.Lifetime, conn *pgx.Conn) {
	life.Go(func() {
		ctx := life.Context()
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = conn.Close(closing) // the connection may already be lost
		select {
		case <-conn.PgConn().CleanupDone():
		case <-ctx.Done():
			_ = conn.PgConn().Conn().Close() // stop waiting for the server
			<-conn.PgConn().CleanupDone()
		}
	})
}
