package sqlitestore

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/sqliteerr"
)

// All statements of the store go through a session. It knows them by name, keeps them prepared, and waits if another
// process has locked the database. So no caller ever sees SQLITE_BUSY.

// queryer has the methods that *sql.DB, *sql.Conn and *sql.Tx have in common.
type queryer interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	PrepareContext(ctx context.Context, query string) (*sql.Stmt, error)
}

// session runs the statements of queries/ by their names. It is safe for concurrent use if its queryer is. Except for tryExec,
// its methods return errors of [explainError].
type session struct {
	queryer queryer
	texts   statements
	// lockTimeout limits how long a statement waits while another connection holds a lock. If it is 0, the statement fails at
	// once.
	lockTimeout time.Duration
	// isUsersTx says that a statement runs to its end even if its context is cancelled. If it were interrupted, SQLite would roll back the
	// whole transaction.
	isUsersTx bool
	// unused is true until the store has used the database for the first time.
	unused atomic.Bool

	prepares bool // keep prepared statements until close
	mu       sync.Mutex
	prepared map[string]*sql.Stmt
}

// exec returns the number of rows that the statement has changed.
func (s *session) exec(ctx context.Context, name string, args ...any) (int64, error) {
	var affected int64
	err := s.waitForLock(ctx, func() error {
		result, err := s.tryExec(ctx, name, args...)
		if err != nil {
			return err
		}
		affected, err = result.RowsAffected()
		return err
	})
	return affected, err
}

// queryRow reads the only row of a result into dest. If there is no row, found is false.
func (s *session) queryRow(ctx context.Context, name string, dest []any, args ...any) (found bool, err error) {
	err = s.queryRows(ctx, name, dest, func() error {
		found = true
		return nil
	}, args...)
	return found, err
}

// queryRows reads the rows of a result into dest, one after the other, and calls use after each. If use returns an error,
// queryRows stops and returns it.
func (s *session) queryRows(ctx context.Context, name string, dest []any, use func() error, args ...any) error {
	return s.readRows(ctx, func() (*sql.Rows, error) { return s.startQuery(ctx, name, args) }, dest, use)
}

// queryText is like queryRows for a statement that has no name. It does not keep the prepared statement.
func (s *session) queryText(ctx context.Context, text string, dest []any, use func() error, args ...any) error {
	return s.readRows(ctx, func() (*sql.Rows, error) { return s.queryer.QueryContext(s.statementContext(ctx), text, args...) }, dest, use)
}

func (s *session) readRows(ctx context.Context, query func() (*sql.Rows, error), dest []any, use func() error) error {
	var useErr error
	err := s.waitForLock(ctx, func() error {
		rows, err := query()
		if err != nil {
			return err
		}
		defer rows.Close() //nolint:errcheck // rows.Err has the error
		for rows.Next() {
			if err := rows.Scan(dest...); err != nil {
				return err
			}
			if useErr = use(); useErr != nil {
				return nil
			}
		}
		return rows.Err()
	})
	if useErr != nil {
		return useErr
	}
	return err
}

// waitForLock repeats a statement while another connection holds the lock that it needs. SQLite reports that before the
// statement changes anything or returns a row.
func (s *session) waitForLock(ctx context.Context, statement func() error) error {
	var wait lockWait
	for start := time.Now(); ; {
		err := statement()
		if err == nil {
			return nil
		}
		if !sqliteerr.IsLocked(err) || time.Since(start) >= s.lockTimeout {
			return s.explainStatement(ctx, err)
		}
		if err := wait.sleep(ctx); err != nil {
			return fmt.Errorf("another connection has locked the database: %w", err)
		}
	}
}

// statementContext returns the context for the driver. If ctx has ended already, the statement does not begin.
func (s *session) statementContext(ctx context.Context) context.Context {
	if s.isUsersTx && ctx.Err() == nil {
		return context.WithoutCancel(ctx)
	}
	return ctx
}

// tryExec returns the driver's error as it is.
func (s *session) tryExec(ctx context.Context, name string, args ...any) (sql.Result, error) {
	if !s.prepares {
		return s.queryer.ExecContext(s.statementContext(ctx), s.texts[name], args...)
	}
	statement, err := s.prepareStatement(ctx, name)
	if err != nil {
		return nil, err
	}
	return statement.ExecContext(ctx, args...)
}

func (s *session) startQuery(ctx context.Context, name string, args []any) (*sql.Rows, error) {
	if !s.prepares {
		return s.queryer.QueryContext(s.statementContext(ctx), s.texts[name], args...)
	}
	statement, err := s.prepareStatement(ctx, name)
	if err != nil {
		return nil, err
	}
	return statement.QueryContext(ctx, args...)
}

// prepareStatement returns the prepared statement with this name. It does not hold the lock while it prepares one, because it may
// have to wait for a connection.
func (s *session) prepareStatement(ctx context.Context, name string) (*sql.Stmt, error) {
	s.mu.Lock()
	statement := s.prepared[name]
	s.mu.Unlock()
	if statement != nil {
		return statement, nil
	}
	statement, err := s.queryer.PrepareContext(ctx, s.texts[name])
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if first := s.prepared[name]; first != nil {
		_ = statement.Close() // another goroutine was faster, and this one was never used
		return first, nil
	}
	if s.prepared == nil {
		s.prepared = make(map[string]*sql.Stmt)
	}
	s.prepared[name] = statement
	return statement, nil
}

// close closes the prepared statements, and leaves the queryer open.
func (s *session) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, statement := range s.prepared {
		_ = statement.Close() // it fails only if the connection does, which its owner notices
	}
	s.prepared = nil
}

// lockWait is the wait for a lock that another connection holds.
type lockWait struct{ attempts int }

// sleep waits until it is time to try again: a little longer each time, up to about 6ms. It returns the error of ctx if that ends
// first.
func (w *lockWait) sleep(ctx context.Context) error {
	const (
		shortest = 200 * time.Microsecond
		longest  = 4 * time.Millisecond
	)
	d := min(shortest<<min(w.attempts, 8), longest)
	w.attempts++
	return sleep(ctx, d/2+rand.N(d))
}

// sleep waits, or returns why ctx ended.
func sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
