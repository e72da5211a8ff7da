// Package database has what rheo doctor and rheo prove need to know about each kind of database: which of its settings matter, and how to
// make a sandbox in it.
//
// Each kind has a file that implements [Database]. A [Check] examines one promise, and adds findings, which package cli
// prints. A sandbox is a store of its own beside the user's, in which rheo prove may write. No store depends on this
// package.
//
// The statements in the folder sql only read settings and the catalog, outside a transaction. The Go file of the same
// database names each without its extension, and scans its columns by position.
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

// Database is a connection to the server, or the place on disk, that a store uses.
type Database interface {
	// Checks returns the checks of the server, its settings and the indexes of the user's store. They only read.
	Checks() []Check
	// Sandbox returns the sandbox with this name. It does not create it.
	Sandbox(name SandboxName) Sandbox
	Close(ctx context.Context) error
}

// Sandbox is a place in a database that has a store of its own, with the options of the user's store.
type Sandbox struct {
	// Place tells a person where it is, for example "the schema rheo_prove_1f0c55e2a7b4".
	Place string
	// Create prepares the place. It fails if the place could not be removed afterwards.
	Create func(ctx context.Context) error
	// Remove removes everything in the place. It returns nil if there is nothing.
	Remove func(ctx context.Context) error
	// Open returns a new store on the data of the sandbox. If clock is nil, the store uses its usual clock.
	Open func(clock Clock) rheo.Store
	// HasServer is true if the store uses network connections.
	HasServer bool

	// These have the same meaning as in [storetest.Target].
	BeginTx               func(ctx context.Context) (storetest.Transaction, error)
	OneProcess, OneWriter bool
}

// Clock tells a store the time.
type Clock interface{ Now() time.Time }

// SandboxName names a sandbox. It needs no quotes in SQL or in a path, and cannot be mistaken for a name that the user has chosen.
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

// maxConnections is the size of the pool of a sandbox. The suite needs three connections, and a large pool would leave too few for the
// user's programs.
const maxConnections = 4

// WrapConn is called for each new connection to a server, and returns the connection to use. It may be nil.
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
		panic(err) // the folder is embedded
	}
	return string(text)
}

// queryRows runs the statement in a file. Columns returns where the values of a row go.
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
