package mysqlstore

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"
)

// A transaction that inserts a unique job needs a second connection for a moment. If such transactions fill the pool,
// each would wait for another's connection, and the ones that become free would go to new transactions. A goroutine
// therefore waits for one connection, and keeps it for as long as they need it. Until it has one, they do without.

var errNoSpareConn = errors.New("the pool has no connection to spare")

type spareConn struct {
	calls  chan func(*session) error
	isKept atomic.Bool // the goroutine is running
}

// withSpareConn calls run on a connection of the pool, unless that would mean a long wait.
func (m *mysqlStore) withSpareConn(ctx context.Context, run func(context.Context, *session) error) error {
	const (
		maxTime = 500 * time.Millisecond
		// A smaller pool can't spare a connection for long, because consumers need one too.
		minPoolSize = 4
	)
	ctx, cancel := context.WithTimeout(ctx, maxTime)
	defer cancel()
	pool := m.db.Stats()
	switch {
	case pool.MaxOpenConnections == 0 || pool.InUse < pool.MaxOpenConnections:
		return m.withConn(ctx, newTag(), func(q *session) error { return run(ctx, q) })
	case pool.MaxOpenConnections < minPoolSize:
		return errNoSpareConn
	}
	if m.spare.isKept.CompareAndSwap(false, true) {
		m.life.Go(m.keepSpareConn)
	}
	result := make(chan error, 1)
	call := func(q *session) error {
		err := run(ctx, q)
		result <- err
		return err
	}
	select {
	case m.spare.calls <- call:
		return <-result
	case <-time.After(maxTime/50 + rand.N(maxTime/2)): // one that gives up early frees a connection for the others
		return errNoSpareConn
	}
}

func (m *mysqlStore) keepSpareConn() {
	const maxIdleTime = time.Second
	defer m.spare.isKept.Store(false)
	ctx := m.life.Context()
	_ = m.withConn(ctx, newTag(), func(q *session) error { // the callers get the errors of their statements
		for {
			select {
			case call := <-m.spare.calls:
				if err := call(q); err != nil {
					return err
				}
			case <-time.After(maxIdleTime):
				return nil
			case <-ctx.Done():
				return nil
			}
		}
	})
}
