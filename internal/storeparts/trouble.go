package storeparts

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
)

// Stores must classify errors carefully, because callers give up after ErrRefused, retry after ErrUnavailable, and
// repeat the identical call after ErrAmbiguous.

// UnknownError returns the error for a server error code that the store does not recognize.
//
// All stores classify errors in the same way. Only codes known to be caused by the call, the schema or the account
// map to [rheo.ErrRefused]. Codes known to be transient and to have changed nothing map to [rheo.ErrUnavailable].
// Unknown codes are also treated as transient, because servers and proxies keep adding new ones. For a write,
// however, they map to [rheo.ErrAmbiguous], since it may have been applied.
func UnknownError(database string, isChange bool, cause error) error {
	if isChange {
		return fmt.Errorf("%w: %s did not confirm the change; repeat the call to find out: %w", rheo.ErrAmbiguous, database, cause)
	}
	return BusyError(database, cause)
}

// BusyError returns the error for a transient server problem that changed nothing.
func BusyError(database string, cause error) error {
	return fmt.Errorf("%w: %s cannot do this now: %w", rheo.ErrUnavailable, database, cause)
}

// BlamesCall reports whether a SQLSTATE's class indicates a problem with the statement, its data or the account,
// which retrying cannot fix.
func BlamesCall(sqlState string) bool {
	return slices.Contains([]string{
		"0A", "54", // an unsupported feature or an exceeded limit
		"21", "22", "23", "27", "44", // invalid data or a violated constraint
		"09", "2F", "38", "39", "45", "P0", // an error in a trigger or function
		"28", "2B", "3D", "3F", "42", // a problem with the account or the schema
	}, sqlState[:min(2, len(sqlState))])
}

// Throttle limits how often a store closes all of a pool's idle connections, because the application shares that
// pool and a server may stay read-only for hours. The zero value is ready to use.
type Throttle struct {
	mu   sync.Mutex
	last time.Time
}

// Allow returns true at most once every 2 seconds.
func (t *Throttle) Allow() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.last) < 2*time.Second {
		return false
	}
	t.last = time.Now()
	return true
}

// DiscardConn makes a database/sql pool close the connection instead of reusing it.
func DiscardConn(conn *sql.Conn) { _ = conn.Raw(func(any) error { return driver.ErrBadConn }) }

// DiscardIdleConns closes a pool's idle connections. After a failover they all point to the former primary, and
// each would otherwise fail one more call.
func DiscardIdleConns(ctx context.Context, db *sql.DB) {
	for left := db.Stats().Idle; left > 0 && db.Stats().Idle > 0; left-- {
		conn, err := db.Conn(ctx)
		if err != nil {
			return
		}
		DiscardConn(conn)
	}
}
