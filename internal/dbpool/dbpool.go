// Package dbpool keeps handlers from taking every connection in a pool, and reports when a pool is too small.
//
// A transactional handler holds a connection for as long as it runs. With a pool of 4 and ten handlers, the consumer
// would have no connection with which to renew its leases, and its calls would time out as if the database were down.
// The handlers on a pool are therefore limited to one connection fewer than its size.
//
// limiter.go implements that semaphore, advice.go the warning, and meter.go the figures for the heartbeat. tx.go runs a
// handler's transaction, connect.go deals with refused connections, and turns.go links a SQLite pool to package
// writelock.
// docs/reference/errors.md quotes the error for a full pool.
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

// ErrFull means that a context was cancelled or timed out while all of the pool's connections were in use.
var ErrFull = errors.New("the context ended while waiting for a connection of the pool")

// Pool is a snapshot of a connection pool.
type Pool struct {
	Size  int // 0 if there is no limit
	InUse int
	Idle  int
	Open  int // including the connections that are being opened
	// Setting names the option with which the user changes the size.
	Setting string
}

// DescribeSQL describes a database/sql pool.
func DescribeSQL(db *sql.DB) Pool {
	stats := db.Stats()
	return Pool{Size: stats.MaxOpenConnections, InUse: stats.InUse, Idle: stats.Idle, Open: stats.OpenConnections, Setting: "SetMaxOpenConns"}
}

func (p Pool) isFull() bool { return p.Size > 0 && p.InUse >= p.Size }

// ExplainTimeout returns an error that wraps [ErrFull] and ctx.Err() if ctx has timed out and the pool is full, or else
// nil. Call it after failing to get a connection.
func (p Pool) ExplainTimeout(ctx context.Context) error {
	if !errors.Is(ctx.Err(), context.DeadlineExceeded) || !p.isFull() {
		return nil
	}
	return p.newFullError(ctx)
}

func (p Pool) newFullError(ctx context.Context) error {
	return fmt.Errorf("%w, which has %d of %d in use; raise %s, or find what holds them so long: %w", ErrFull, p.InUse, p.Size, p.Setting, ctx.Err())
}

// limiters maps a weak pointer to each pool to its *Limiter.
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
