// Package pgstore stores events in your PostgreSQL database, alongside your own tables. It requires PostgreSQL 14
// or later.
//
// # Set-up
//
// Add the module to your project:
//
//	go get github.com/rheo-go/rheo/store/pgstore
//
// Then create a store from your pgx pool, and let it create or upgrade its tables:
//
//	pool, err := pgxpool.New(ctx, "postgres://localhost/shop?pool_max_conns=10")
//	...
//	defer pool.Close()
//	store := pgstore.New(pool, nil)
//	defer store.Close()
//	err = store.EnsureSchema(ctx)
//	...
//	client := rheo.New(store, nil)
//
// If you use database/sql, GORM or sqlx, call [NewSQL] instead. To create the tables with your own migration tool,
// see [Migrations].
//
// The store opens one connection outside the pool to LISTEN for new events. If you connect through a pooler in
// transaction mode, such as PgBouncer, set [Options].ConnectListener or [Options].WithoutNotify.
//
// # Transactions
//
// A [rheo.Transactor] lets you publish an event in the same transaction as your own data, and [rheo.InTx] commits a
// handler's writes together with its acknowledgement:
//
//	txs := pgstore.NewTransactor(pool)
//
//	err = txs.Run(ctx, func(tx pgx.Tx) error {
//		... // write your own rows
//		return orders.AppendTx(ctx, txs.Tx(tx), Placed.New(order.Customer, order))
//	})
//
//	handler := rheo.Route(Placed.Handle(rheo.InTx(txs, bill)))
//
// To test this code against a real database, use [github.com/rheo-go/rheo/store/pgstore/pgstoretest].
//
// For more on poolers and on what to monitor, see docs/guides/postgres.md in the repository.
package pgstore

// # Terms in the source
//
//   - An event is open if its group has reached it and not finished it.
//   - A layout is the way in which a group stores its progress: in [Rows] or in [Ledgers].
//   - A group in rows has a table row for each open event, and a cursor for each partition: the row that fetches lock.
//   - A ledger is a group's whole progress in one partition, encoded in one row. Package delivery changes it. If many
//     events wait, they overflow into waiting rows (package waiting), which belong to this layout, too.
//   - A claim is the fencing token of a lease.
//   - A note is a row with which a handler's transaction acknowledges an event.
//   - To take a lease away is to end it without its handler, as a seek or the fetch of an expired lease does.
//   - A stand-in is the ledger of a group in rows: a summary, from which earlier releases learn what they must keep.
//   - A staged event waits in the table pending, under a serial, until a mover gives it a sequence in the log.
//   - A kept event is the copy of a trimmed event that a group still needs. The table rejected has the dead letters.
//   - A document is the column config of a stream or a group. Only a migration edits it without package settings.
//   - A deleted stream or group has a null name until its rows are removed. An erased event has a null payload.
//   - A lane is the hash of a key. Its waiting events are a queue, whose first row is its head. Fetches serve the
//     queues by their turns. The waiting rows of one ledger are a set.
//   - In rows, an open event is leased (the table in_flight) or queued. The argument progress is the group's row in
//     cursors. A sweep cleans up after ended leases. docs/design/postgres.md has the tables and the steps of a fetch.
//   - An event gets strikes when its lease expires. With two it is a suspect: a possible poison message.
//   - An event is held if the circuit breaker has deferred it, and woken if that wait was ended early. It is put off if
//     it has a due time but has not failed, and given up if an operator has ordered it to become a dead letter.
//   - A queue is closed while fetches must skip its key, as for a rate limit. It is delayed if it was closed or its
//     head has a due time, and otherwise ready. A key is busy while its leases block its other events.
//   - A renewal is a row with the new expiry of a lease, whose own row keeps the first expiry.
//   - Searches begin at the low-water marks in cursors, so a mark that is too high hides rows: expiry_floor for
//     in_flight, sweep_at for renewals, and first_* for queued and queues.
//   - The argument request is a fetchRequest (rows_fetch.go). A switch changes the layout of a group.
//   - A notice is the payload of a notification (notice.go). A watcher is a reader or consumer that waits for them.
//   - A run is a range of consecutive events in the same state.
//
// # Changing the source
//
// Each subject has its files, such as trim.go and sql/trim_*.sql. rows.go routes the calls of a group to rows_*.go or
// ledger_*.go. The files tx*.go serve your transactions, and watch*.go pass notifications on, which only save polls.
// Processes of the last release use the same tables. TestConformance checks the promises, TestCutOff interrupted calls,
// and TestPairs concurrent ones.
//
// Locks come in this order: the advisory trim lock of a stream (trim.go), the group, its ledgers, its cursors, its
// leases. Partitions and sequences are locked in ascending order; lease_events explains the exception. An append locks
// only its rows in partitions, whose columns first and high are the bounds of the log.
//
// A statement is a file in sql, sql/rows or sql/ledger: p.sql("append") is sql/append.sql, and {events} in it is a name
// with the prefix. Its head names its callers, and is not sent. You can change a statement without a migration:
//
//   - Go passes parameters and scans columns by position. Each list of events has the columns of readEvents.
//   - The statements of one batch are one round trip (conn.go). They share a transaction at READ COMMITTED, unless the
//     caller commits in between, and run again after a deadlock. A statement in your transaction takes JSON in place of
//     arrays, so that each driver can send it.
//   - Times in a bigint are microseconds since 1970. The test time, a parameter that replaces the clock, is null
//     outside tests.
//   - Plans must not depend on statistics. OFFSET 0, or BETWEEN x AND x with ORDER BY, forces a lookup in an index.
//     "+ 0" rules an index out, and a condition that is always true selects a partial one. A search by ctid also
//     compares the key, because a partitioned table repeats ctids.
//
// A function is a file in sql/functions. To find its callers, search for its name in braces, and in quotes in Go. A
// change below its head needs a new migration (functions.go). Earlier releases call the functions, too, so their
// signatures and meanings must stay. A rule of delivery also exists in Go and Lua; docs/design/rules.md lists the
// files.
//
//   - Views call functions, too. Only the migrations have their text, and the definitions of tables and types.
//   - The WHEN of a trigger is in the migrations, and again in a statement repair_*.sql.
//   - SET clauses force index scans, also in the functions called, and the order in which leases are locked relies on
//     that. A helper in LANGUAGE sql must have none, or PostgreSQL cannot inline it.

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file has the Store and its options. A good order to read the package is conn.go, append.go, rows.go, and then
// tx*.go for your transactions.
//
// The files ledger_*.go, sql/ledger and sql/functions/ledger serve only the groups of earlier releases that nobody has switched yet.

// Connector opens a connection for [Options].ConnectListener.
type Connector interface {
	Connect(ctx context.Context) (*pgx.Conn, error)
}

// ConnectFunc is a [Connector] that calls a function.
type ConnectFunc func(ctx context.Context) (*pgx.Conn, error)

// Connect calls f.
func (f ConnectFunc) Connect(ctx context.Context) (*pgx.Conn, error) { return f(ctx) }

// Options configures a [Store].
type Options struct {
	// Prefix is prepended to every table name. It may include a schema, as in "events.rheo_". Default: "rheo_".
	Prefix string
	// ConnectListener opens the connection that the store uses for LISTEN. If your pool goes through a pooler in
	// transaction mode, set it to a [ConnectFunc] that connects directly to the same database. It is called again
	// on every reconnect, so it can fetch a fresh password. The store closes the connection, and you must not set
	// OnNotification on it. Default: a connection with the pool's settings.
	ConnectListener Connector
	// WithoutNotify finds new events by polling instead of LISTEN. Set it if you can reach the database only through a pooler in
	// transaction mode.
	WithoutNotify bool
	// PollInterval is how often consumers poll for new events when no notification wakes them. Default: 1s.
	PollInterval time.Duration
	// PayloadIndex indexes payloads and metadata, which speeds up queries on them but slows down appends.
	PayloadIndex bool
	// Logger receives warnings about database settings that can break Rheo's guarantees, and about a listener that
	// keeps failing. Default: [slog.Default].
	Logger *slog.Logger
	// Clock replaces the clock in the conformance suite. In your own tests, use testing/synctest with memstore
	// instead. Default: the database's clock.
	Clock storekit.Clock
}

// Store keeps events in PostgreSQL. Pass it to [rheo.New].
type Store struct {
	backend
	store *pgStore
}

// backend has the methods that only Rheo calls. Because Store embeds it as an interface, they are not in its documentation.
type backend interface {
	rheo.Store
	rheo.Reorderer
	storeparts.DocumentKeeper
	storeparts.SQLBinder
	storeparts.PoolReporter
	store.HeartbeatKeeper
	store.LimitKeeper
	rheo.Scheduler
	store.Notifier
	store.GroupNotifier
	store.DueFinder
	store.DropNotifier
	store.TxFinisher
	store.Confirmer
}

// New returns a store that uses your pool. It does not connect, and it never closes the pool.
func New(pool *pgxpool.Pool, options *Options) *Store {
	p := &pgStore{}
	if pool != nil {
		p.pool = &poolConn{connSource: newPgxPool(pool, &p.life)}
	}
	return newStore(p, options)
}

// NewSQL is like [New], but takes the pool that you use with database/sql, GORM or sqlx. It must use the pgx
// driver, which is GORM's default.
//
// By default, database/sql keeps only two idle connections. Raise that with db.SetMaxIdleConns.
func NewSQL(db *sql.DB, options *Options) *Store {
	p := &pgStore{}
	if db != nil {
		p.pool = &poolConn{connSource: sqlPool{db, &p.life, new(storekit.Throttle)}}
	}
	return newStore(p, options)
}

func newStore(p *pgStore, options *Options) *Store {
	p.ledgers = delivery.New(p.findDelivery)
	p.EditDocument = p.editDocument
	p.id = rand.Uint64()
	p.notifier.ticket = uint64(rand.Uint32())
	if options != nil {
		p.options = *options
	}
	p.options.Prefix = cmp.Or(p.options.Prefix, defaultPrefix)
	p.settings = storekit.SettingsCheck{Find: p.findBadSettings, HasStreams: p.hasStreams, Logger: p.options.Logger}
	p.clock.Override = p.options.Clock
	p.names, p.err = parsePrefix(p.options.Prefix)
	p.notifier.failures = &storekit.FailureLog{Logger: p.options.Logger, Task: "NOTIFY", Effect: "other processes find new events only by polling"}
	if p.options.WithoutNotify && p.options.ConnectListener != nil {
		p.err = fmt.Errorf("%w: Options.WithoutNotify turns the listener off; remove it or Options.ConnectListener", rheo.ErrInvalid)
	}
	if p.pool == nil {
		p.err = fmt.Errorf("%w: the pool must not be nil", rheo.ErrInvalid)
	} else {
		p.pool.transactionSettings = p.sql("transaction_begin")
		p.fetchConn.connSource = p.pool.connSource
		p.fetchPool.connSource = &p.fetchConn
	}
	return &Store{backend: p, store: p}
}

const defaultPrefix = "rheo_"

// Ping checks that the database is reachable and the schema is installed. It also fails if the role can write to
// Rheo's tables but cannot execute its functions.
func (s *Store) Ping(ctx context.Context) error { return s.store.checkSchema(ctx) }

// Close closes the connection that listens for new events. Call it after all consumers have stopped. It does not
// close your pool.
func (s *Store) Close() error {
	s.store.life.Close()
	s.store.fetchConn.giveBackIdle(nil)
	return nil
}

// pgStore implements [rheo.Store].
type pgStore struct {
	storeparts.Documents
	ledgers   *delivery.Engine // for the groups that are not in rows
	pool      *poolConn
	fetchConn stickySource
	fetchPool poolConn // on fetchConn
	options   Options
	names     names
	err       error // what is wrong with the arguments of New; each call returns it
	clock     storekit.DatabaseClock
	life      storekit.Lifetime
	settings  storekit.SettingsCheck
	orphans   waiting.Orphans

	statements sync.Map         // name → SQL
	streams    storeparts.Cache // name → *stream
	groups     storeparts.Cache // groupKey → *group

	id       uint64 // tells the notifications of this store from those of others
	watches  watches
	listen   sync.Once
	notifier notifier
	traffic  storeparts.Cache // name of a stream → *txTraffic

	hasLookedForLedgers atomic.Bool // see logDueSwitch

	reportDropped atomic.Pointer[func(context.Context, store.DroppedEvent)]
}

// begin returns why no call can begin, if so.
func (p *pgStore) begin(ctx context.Context) error {
	if p.err != nil {
		return p.err
	}
	return p.life.Begin(ctx)
}

// Capabilities implements [rheo.Store].
func (p *pgStore) Capabilities() store.Capabilities {
	mechanisms := []string{"row locks", "notifications"}
	if p.options.WithoutNotify {
		mechanisms = []string{"row locks", "polling"}
	}
	if p.options.PayloadIndex {
		mechanisms = append(mechanisms, "payload index")
	}
	return store.Capabilities{
		Guarantees: store.Guarantees{Durable: true, Shared: true, Transactions: true, AtomicAppend: true},
		Mechanisms: mechanisms,
		Timing:     store.Timing{PollInterval: p.options.PollInterval},

		NotifiesByType: true,

		RecordsChanges: true,
		WakesHeld:      true,
		StopsHandlers:  true,
		KeepsProgress:  true,
		KeepsOpen:      true,
		MarksErased:    true,
	}
}
