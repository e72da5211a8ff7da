package dbpool

import (
	"context"
	"database/sql"

	"github.com/rheo-go/rheo/internal/writelock"
)

// SingleWriter marks a store whose database needs [TakeTurns].
type SingleWriter interface {
	SingleWriter()
}

// TakeTurns makes the handlers on a SQLite pool take turns from now on.
func TakeTurns(db *sql.DB) {
	limiter := LimiterOf(db)
	if limiter.turns.Load() == nil {
		limiter.turns.CompareAndSwap(nil, writelock.NewTurns())
	}
}

// JoinQueue lines up the store's writer. It returns nil if nobody takes turns on the pool.
func (l *Limiter) JoinQueue() *writelock.Place {
	turns := l.turns.Load()
	if turns == nil {
		return nil
	}
	return turns.Join()
}

// RunRequest runs one of the application's transactions in its turn on a SQLite pool. See [writelock.Turns.RunRequest].
func RunRequest(ctx context.Context, db *sql.DB, run func(noteBegun func()) error) error {
	TakeTurns(db)
	return LimiterOf(db).turns.Load().RunRequest(ctx, run)
}
