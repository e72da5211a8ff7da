// Package dbpool keeps handlers from taking every connection of a pool, and says so if a pool is too small.
//
// A handler in a transaction holds a connection for as long as it works. With a pool of 4 and ten handlers, the consumer would get no
// connection to renew its leases. Its calls would time out, and it would look as if the database did not answer. So all handlers on a pool
// share one connection fewer than it has, and the log names the pool when they wait.
//
// limiter.go has that semaphore, advice.go the warning, and meter.go what the heartbeat reports. This file has the description of a pool, which
// each store makes for its driver, and the error of a full pool. docs/reference/errors.md quotes the text of that error.
// tx.go runs a handler's transaction, and turns.go shares SQLite's write lock with the application.
package dbpool

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"weak"
)

// ErrFull means that a context was cancelled or has timed out while all connections of the pool were in use.
var ErrFull = errors.New("the context ended while waiting for a connection of the pool")

// Pool describes a pool of connections at one moment.
type Pool struct {
	Size  int // 0 if there is no limit
	InUse int
	// Setting is how a user changes the size.
	Setting string
}

// DescribeSQL describes a pool of database/sql.
func DescribeSQL(db *sql.DB) Pool {
	stats := db.Stats()
	return Pool{Size: stats.MaxOpenConnections, InUse: stats.InUse, Setting: "SetMaxOpenConns"}
}

func (p Pool) isFull() bool { return p.Size > 0 && p.InUse >= p.Size }

// ExplainTimeout returns an error that wraps [ErrFull] and the error of ctx, if ctx has timed out and the pool is full. Otherwise it returns
// nil. Call it after a wait for a connection has failed.
func (p Pool) ExplainTimeout(ctx context.Context) error {
	if !errors.Is(ctx.Err(), context.DeadlineExceeded) || !p.isFull() {
		return nil
	}
	return p.newFullError(ctx)
}

func (p Pool) newFullError(ctx context.Context) error {
	return fmt.Errorf("%w, which has %d of %d in use; raise %s, or find what holds them so long: %w", ErrFull, p.InUse, p.Size, p.Setting, ctx.Err())
}

// limiters has the *Limiter of each pool, by a weak pointer to the pool.
var limiters sync.Map

// LimiterOf returns the limiter that all handlers on a pool share. It is freed with the pool.
func LimiterOf[P any](pool *P) *Limiter {
	key := weak.Make(pool)
	if l, ok := limiters.Load(key); ok {
		return l.(*Limiter)
	}
	l, existed := limiters.LoadOrStore(key, new(Limiter))
	if !existed {
		runtime.AddCleanup(pool, func(key weak.Pointer[P]) { limiters.Delete(key) }, key)
	}
	return l.(*Limiter)
}
