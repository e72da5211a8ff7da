package storekit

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

// Callers act on the kind of an error: they give up after ErrRefused, try again after ErrUnavailable, and repeat the
// same call after ErrAmbiguous. This file has the rule by which stores sort the errors of their databases into these
// kinds, and helps them get rid of connections to a former primary.

// UnknownError returns the error for a code of the server that the store does not know.
//
// All stores follow one rule. They list the codes that blame the call, the schema or the account, and only these are
// [rheo.ErrRefused]. They may list codes of passing trouble that has changed nothing, which are [rheo.ErrUnavailable]. Any
// other code is passing trouble, too: servers and proxies keep inventing new ones. But if the call was a change, nobody
// knows whether the server has stored it, so the error is [rheo.ErrAmbiguous].
func UnknownError(database string, isChange bool, cause error) error {
	if isChange {
		return fmt.Errorf("%w: %s did not confirm the change; repeat the call to find out: %w", rheo.ErrAmbiguous, database, cause)
	}
	return BusyError(database, cause)
}

// BusyError returns the error for passing trouble of the server that has changed nothing.
func BusyError(database string, cause error) error {
	return fmt.Errorf("%w: %s cannot do this now: %w", rheo.ErrUnavailable, database, cause)
}

// BlamesCall reports whether the class of a SQLSTATE blames the statement, its data or the account, so that waiting does not help.
func BlamesCall(sqlState string) bool {
	return slices.Contains([]string{
		"0A", "54", // a feature or a limit
		"21", "22", "23", "27", "44", // the data, or a constraint
		"09", "2F", "38", "39", "45", "P0", // a trigger or a function
		"28", "2B", "3D", "3F", "42", // the account, or the schema
	}, sqlState[:min(2, len(sqlState))])
}

// Throttle limits how often a store closes all idle connections of your pool. Your program uses the pool, too, and a server may
// stay read-only for hours. The zero value is ready to use.
type Throttle struct {
	mu   sync.Mutex
	last time.Time
}

// Allow returns true at most once in 2 seconds.
func (t *Throttle) Allow() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.last) < 2*time.Second {
		return false
	}
	t.last = time.Now()
	return true
}

// DiscardConn makes a pool of database/sql close the connection.
func DiscardConn(conn *sql.Conn) { _ = conn.Raw(func(any) error { return driver.ErrBadConn }) }

// DiscardIdleConns closes the idle connections of a pool. If one leads to a former primary, so do the others, and each of
// them would make one more call fail.
func DiscardIdleConns(ctx context.Context, db *sql.DB) {
	for left := db.Stats().Idle; left > 0 && db.Stats().Idle > 0; left-- {
		conn, err := db.Conn(ctx)
		if err != nil {
			return
		}
		DiscardConn(conn)
	}
}
