// Package mysqlstore stores events in your MySQL or MariaDB database, alongside your own tables. It requires at
// least MySQL 8.0.16 or MariaDB 10.6, and the github.com/go-sql-driver/mysql driver. It also works on a Galera
// cluster.
//
// # Set-up
//
// Add the module to your project:
//
//	go get github.com/rheo-go/rheo/store/mysqlstore
//
// Then create a store from your pool, and let it create or upgrade its tables:
//
//	db, err := sql.Open("mysql", "app:secret@tcp(localhost)/shop?wait_timeout=30&timeout=5s&readTimeout=10s")
//	...
//	defer db.Close()
//	db.SetMaxOpenConns(20)
//	db.SetMaxIdleConns(20)
//	db.SetConnMaxIdleTime(10 * time.Second) // shorter than wait_timeout
//	store := mysqlstore.New(db, nil)
//	defer store.Close()
//	err = store.EnsureSchema(ctx)
//	...
//	client := rheo.New(store, nil)
//
// Set wait_timeout as shown, because by default the server keeps the locks of a frozen or disconnected client for
// hours.
//
// To create the tables with your own migration tool, see [Migrations].
//
// # Transactions
//
// A [rheo.Transactor] lets you publish an event in the same transaction as your own data, and [rheo.InTx] commits a
// handler's writes together with its acknowledgement:
//
//	txs := rheo.NewTransactor(db, db.BeginTx, nil)
//
//	err = txs.Run(ctx, func(tx *sql.Tx) error {
//		... // write your own rows
//		return orders.AppendTx(ctx, txs.Tx(tx), Placed.New(order.Customer, order))
//	})
//
//	handler := rheo.Route(Placed.Handle(rheo.InTx(txs, bill)))
//
// To test this code against a real database, use [github.com/rheo-go/rheo/store/mysqlstore/mysqlstoretest].
//
// For pool and server settings, and for what to monitor, see docs/guides/mysql.md in the repository.
package mysqlstore

// # Terms in the source
//
//   - A ledger is the row that holds a group's cursor and open (unfinished) events for one partition. Package delivery
//     changes it. If many events are waiting, they overflow into waiting rows (package waiting).
//   - A script is several statements sent in one round trip. Not every server or pool accepts scripts.
//   - A claim is a lease's fencing token. A user's transaction acknowledges an event in its lease row (lease_rows.go).
//     Until the ledger is updated, that acknowledgement is called a note.
//   - A repair is an operator's change to ledgers, such as a replay, a seek or giving up on an event, which makes it a
//     dead letter. Dead letters are in the rejected table.
//   - A staged event was appended in a user's transaction. It waits in the pending table, under an arrival number,
//     until a mover assigns its sequence.
//   - The kept table has retained copies of trimmed events that a group still needs.
//   - A document is the config column of a stream or group, which package settings edits.
//   - The part and seq columns give an event's partition and sequence. Times are Unix microseconds.
//
// # Changing the source
//
// The delivery*.go files only read and write; the rules for fetching and settling are in package delivery.
// TestConformance checks the guarantees, TestCutOff interrupted calls, and TestPairs concurrent calls.
//
// Rare changes, such as a trim, a replay or an erasure, first lock their stream's row (changeStream), which appends,
// fetches and settlements don't need. Ledgers are locked before their lease rows, and a trim locks the partitions last.
// A transaction is retried after a deadlock. Galera nodes don't see each other's locks, so two calls exclude each other
// there only if both write the same row.
//
// The SQL is in the queries directory. To find the caller of "-- name: read", search for "read" with its quotes. Go
// passes $1 to $9 and scans the columns by position. An argument can be a list, a condition or another named text, so
// some texts are only fragments (statements.go). Unindented comments aren't sent to the server. Every statement must
// work on both MySQL and MariaDB. FORCE INDEX and STRAIGHT_JOIN pin a statement's plan, and with it the rows that it
// locks.

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// A good order in which to read this package is statements.go, conn.go, append.go, delivery.go and tx.go.

// Options configures a [Store].
type Options struct {
	// Prefix is prepended to every table name. It may contain up to 40 lowercase letters, digits and underscores.
	// Default: "rheo_".
	Prefix string
	// PollInterval is how often consumers poll for new events when no notification wakes them. Default: 1s.
	PollInterval time.Duration
	// WatchInterval is how often the store checks for events appended by other processes, using one query for all
	// consumers. While no events arrive, it checks up to 25 times less often, and less often still with more than
	// 50 streams. Set it to -1 to disable the check and rely on PollInterval. Default: 10ms.
	WatchInterval time.Duration
	// Logger receives warnings about database settings that can break Rheo's guarantees. Default: [slog.Default].
	Logger *slog.Logger
	// Clock replaces the clock in the conformance suite. Default: the database's clock.
	Clock storekit.Clock
}

func (o *Options) withDefaults() Options {
	var c Options
	if o != nil {
		c = *o
	}
	c.Prefix = cmp.Or(c.Prefix, "rheo_")
	c.WatchInterval = cmp.Or(c.WatchInterval, 10*time.Millisecond)
	return c
}

// Store keeps events in MySQL or MariaDB. Pass it to [rheo.New]. It is safe for concurrent use.
type Store struct {
	backend
	mysql *mysqlStore
}

// backend lists the methods that only Rheo calls. Embedding them as an interface keeps them out of Store's
// documentation.
type backend interface {
	rheo.Store
	rheo.Reorderer
	storeparts.DocumentKeeper
	storeparts.SQLBinder
	storeparts.JobKeeper
	storeparts.PoolReporter
	store.HeartbeatKeeper
	rheo.LastDeadLetterReader
	rheo.Surveyor
	store.LimitKeeper
	store.KeptCounter
	rheo.Scheduler
	store.Notifier
	store.GroupNotifier
	store.DueFinder
	store.KeptFinder
	store.DropNotifier
	store.Confirmer
	store.TxFinisher
}

// New returns a store that uses your pool. It does not connect, and it never closes the pool.
//
// By default, database/sql keeps only two idle connections. Raise that with db.SetMaxIdleConns.
func New(db *sql.DB, options *Options) *Store {
	m := &mysqlStore{db: db, options: options.withDefaults()}
	m.Engine = delivery.New(m.findDelivery)
	m.EditDocument = m.editDocument
	m.Sync = m.SyncFetches
	m.pool = &session{store: m}
	m.settings = storeparts.SettingsCheck{Find: m.findBadSettings, HasStreams: m.hasStreams, Logger: m.options.Logger}
	m.clock.Override = m.options.Clock
	m.statements = loadStatements(m.options.Prefix)
	m.jobs = storeparts.NewJobPool(&m.life, m.describeForJobs(), m.runJobStatements, m.runJobTx, m.alterJobTable)
	m.spare.calls = make(chan func(*session) error)
	m.err = checkPrefix(m.options.Prefix)
	if db == nil {
		m.err = fmt.Errorf("%w: the database must not be nil", rheo.ErrInvalid)
	}
	return &Store{backend: m, mysql: m}
}

// Close stops watching for new events. Call it after all consumers have stopped. It does not close your pool.
func (s *Store) Close() error {
	s.mysql.life.Close()
	return nil
}

// mysqlStore implements [rheo.Store]. docs/design/stores.md explains its design.
//
// Transactions lock rows in this order: the stream, ledgers by group and partition, their lease rows, partitions.
type mysqlStore struct {
	storeparts.Documents
	*delivery.Engine
	db         *sql.DB
	pool       *session // autocommits each statement
	options    Options
	statements map[string]string
	err        error // set if New got invalid arguments; every call returns it
	clock      storeparts.DatabaseClock
	life       storeparts.Lifetime
	settings   storeparts.SettingsCheck
	resets     storeparts.Throttle
	orphans    waiting.Orphans
	jobs       storeparts.JobPool
	spare      spareConn

	server  atomic.Pointer[server] // nil before the first statement
	streams storeparts.Cache       // name → *stream
	watcher watcher

	reportDropped atomic.Pointer[func(context.Context, store.DroppedEvent)]
}

// beginCall fails if the store is misconfigured or closed, or if ctx is done.
func (m *mysqlStore) beginCall(ctx context.Context) error {
	return cmp.Or(m.err, m.life.Begin(ctx))
}

// Capabilities implements [rheo.Store].
func (m *mysqlStore) Capabilities() store.Capabilities {
	return store.Capabilities{
		Guarantees: store.Guarantees{Durable: true, Shared: true, Transactions: true, AtomicAppend: true},
		Mechanisms: []string{"compare and swap", "polling", storeparts.LockedLeases},
		Timing:     store.Timing{PollInterval: m.options.PollInterval},

		RecordsChanges: true,
		WakesHeld:      true,
		StopsHandlers:  true,
		KeepsProgress:  true,
		KeepsOpen:      true,
		MarksErased:    true,
	}
}
