// Package database tells rheo doctor and rheo prove which settings matter in each kind of database, and how to create a
// sandbox in it.
//
// Each kind has a file that implements [Database]. A [Check] examines one promise and adds findings, which package cli
// prints. A sandbox is a separate store next to the user's, in which rheo prove may write. No store depends on this
// package.
//
// The statements in the sql directory only read settings and the catalog, outside a transaction. The Go code refers to
// them by file name without the extension, and scans their columns by position.
package database

import (
	"context"
	"crypto/rand"
	"database/sql"
	"embed"
	"errors"
	"fmt"
	"net"
	"regexp"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storetest"
)

// Database is the server or the directory behind a store.
type Database interface {
	// Checks returns read-only checks of the server, its settings and the user's store.
	Checks() []Check
	// Sandbox describes the named sandbox without creating it.
	Sandbox(name SandboxName) Sandbox
	Close(ctx context.Context) error
}

// Sandbox is an isolated store in the user's database, with the same options as the user's store.
type Sandbox struct {
	// Place describes the location to the user, for example "the schema rheo_prove_1f0c55e2a7b4".
	Place string
	// Create prepares the sandbox. It fails if we would not be able to remove the sandbox afterwards.
	Create func(ctx context.Context) error
	// Remove deletes the sandbox. It succeeds if the sandbox doesn't exist.
	Remove func(ctx context.Context) error
	// Open returns a new store on the sandbox's data. If clock is nil, the store uses its default clock.
	Open func(clock Clock) rheo.Store
	// HasServer is true if the store uses network connections.
	HasServer bool

	// These have the same meaning as in [storetest.Target].
	BeginTx               func(ctx context.Context) (storetest.Transaction, error)
	OneProcess, OneWriter bool
}

// Clock overrides a store's source of time.
type Clock interface{ Now() time.Time }

// SandboxName is a name that needs no quoting in SQL or in a path, and can't be mistaken for one of the user's names.
type SandboxName string

var sandboxName = regexp.MustCompile(`^rheo_prove_[0-9a-f]{12}$`)

// NewSandboxName returns a random name.
func NewSandboxName() SandboxName {
	var random [6]byte
	_, _ = rand.Read(random[:]) // never fails
	return SandboxName(fmt.Sprintf("rheo_prove_%x", random))
}

// ParseSandboxName accepts only names that [NewSandboxName] can return.
func ParseSandboxName(text string) (name SandboxName, ok bool) {
	if !sandboxName.MatchString(text) {
		return "", false
	}
	return SandboxName(text), true
}

// maxConnections is a sandbox's pool size. The conformance suite needs three connections, and a large pool could starve
// the user's programs.
const maxConnections = 4

// WrapConn wraps each new connection to the server. It may be nil.
type WrapConn func(net.Conn) net.Conn

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

func (wrap WrapConn) wrapDialer(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil || wrap == nil {
			return conn, err
		}
		return wrap(conn), nil
	}
}

//go:embed sql
var sqlFiles embed.FS

func readSQL(name string) string {
	text, err := sqlFiles.ReadFile("sql/" + name + ".sql")
	if err != nil {
		panic(err) // the files are embedded, so this is a bug
	}
	return string(text)
}

// queryRows runs the statement in the named SQL file. columns returns the Scan destinations for a row.
func queryRows[T any](ctx context.Context, db *sql.DB, columns func(*T) []any, file string, args ...any) (all []T, err error) {
	rows, err := db.QueryContext(ctx, readSQL(file), args...)
	if err != nil {
		return nil, err
	}
	for rows.Next() {
		var row T
		if err := rows.Scan(columns(&row)...); err != nil {
			return nil, errors.Join(err, rows.Close())
		}
		all = append(all, row)
	}
	return all, rows.Err()
}
