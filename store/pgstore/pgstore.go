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
//   - An event is open if its group has reached it but not finished it.
//   - A group has a row for each open event, which is either leased (table in_flight) or queued. It also has a row in
//     cursors for each partition, which fetches lock and the SQL functions call progress. docs/design/postgres.md
//     describes the tables and the steps of a fetch.
//   - A ledger is a group's row in the ledgers table, which lists its partitions. Unlike the ledgers of other stores,
//     it contains no progress.
//   - A run is a range of consecutive events in the same state.
//   - A claim is a lease's fencing token. A lease is revoked, or taken, when it ends without its handler, for example
//     by a seek or by a fetch after it expired. A sweep cleans up after ended leases.
//   - A renewal is a row with a lease's new expiry. The lease's own row keeps the original expiry.
//   - A note is a row with which a handler's transaction acknowledges an event.
//   - A staged event waits in the pending table, under a serial number, until a mover gives it a sequence in the log.
//   - A kept event is the retained copy of a trimmed event that a group still needs. Dead letters are in the rejected
//     table.
//   - A document is the config column of a stream or group. Apart from migrations, only package settings edits it.
//   - A deleted stream or group has a null name until its rows are removed. An erased event has a null payload.
//   - A lane is the hash of a key. The key's waiting events form a queue, whose first row is its head. Fetches serve
//     queues in the order of their turns.
//   - A queue is closed while fetches must skip its key, for example because of a rate limit. It is delayed if it was
//     closed or its head has a due time, and otherwise ready. A key is busy while its leases block its other events.
//   - An event gets strikes when its lease expires. Two strikes make it a suspect: a possible poison message.
//   - An event is held if the circuit breaker has deferred it, and woken if that wait was cut short. It is put off if
//     it has a due time but hasn't failed, and given up if an operator has asked to dead-letter it.
//   - Searches start at the low-water marks in cursors, so a mark that is too high hides rows. The marks are
//     expiry_floor for in_flight, sweep_at for renewals, and first_* for queued and queues.
//   - The SQL functions' request argument is a fetchRequest (rows_fetch.go).
//   - A notice is a notification's payload (notice.go). A watcher is a reader or consumer that waits for notices.
//
// # Changing the source
//
// Files are named after their subject, such as trim.go and sql/trim_*.sql. rows.go passes a group's calls to rows_*.go.
// The tx*.go files run inside the user's transaction, and the watch*.go files deliver notifications, which only save
// polls. TestConformance checks the guarantees, TestCutOff checks interrupted calls, and TestPairs checks concurrent
// ones.
//
// The lock order is: the stream's advisory trim lock (trim.go), the group, its ledgers, its cursors, its leases.
// Partitions and sequences are locked in ascending order, with one exception that lease_in_group explains. An append
// locks only its rows in the partitions table, whose columns first and high are the bounds of the log.
//
// Each statement is a file in sql or sql/rows. For example, p.sql("append") is sql/append.sql, with placeholders such
// as {events} replaced by prefixed names. The file's header lists its callers and isn't sent to the server.
// Statements can change without a migration:
//
//   - Go passes parameters and scans columns by position. Every list of events has the columns that readEvents expects.
//   - The statements of a batch share one round trip and one READ COMMITTED transaction, unless the caller commits in
//     between, and are rerun after a deadlock (conn.go). Statements in the user's transaction take JSON instead of
//     arrays, so that any driver can send them.
//   - A time in a bigint is in microseconds since 1970. The test time is a parameter that overrides the clock, and is
//     null outside tests.
//   - Plans must not depend on statistics. OFFSET 0, or BETWEEN x AND x with ORDER BY, forces an index lookup. Adding 0
//     to a column hides its indexes from the planner, and an always-true condition selects a partial index. A lookup by
//     ctid also compares the key, because ctids aren't unique in a partitioned table.
//
// Each SQL function is a file in sql/functions. To find its callers, search for its name in braces, or in quotes in Go.
// Any change below the file's header needs a new migration (functions.go). The delivery rules also exist in Go and Lua;
// docs/design/rules.md lists the files.
//
//   - Views also call functions. Views, tables and types are defined only in the migrations.
//   - A trigger's WHEN clause is in the migrations, and repeated in a repair_*.sql statement.
//   - A function's SET clauses force index scans, even in the functions that it calls, and the lock order of leases
//     relies on that. A LANGUAGE sql helper must have no SET clause, or PostgreSQL can't inline it.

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
	"github.com/rheo-go/rheo/store/storekit"
)

// A good order for reading the package is conn.go, append.go, rows.go and then tx*.go.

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
	// WithoutNotify finds new events by polling instead of LISTEN. Set it if you can reach the database only through a
	// pooler in transaction mode.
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

// backend has the methods that only Rheo calls. Embedding them as an interface keeps them out of Store's documentation.
type backend interface {
	rheo.Store
	rheo.Reorderer
	storeparts.DocumentKeeper
	storeparts.SQLBinder
	storeparts.JobKeeper
	storeparts.PoolReporter
	store.HeartbeatKeeper
	store.LimitKeeper
	rheo.Scheduler
	storeparts.SchedulePoller
	store.Notifier
	store.GroupNotifier
	store.DueFinder
	store.DropNotifier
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
		p.pool = &poolConn{connSource: sqlPool{db, &p.life, new(storeparts.Throttle)}}
	}
	return newStore(p, options)
}

func newStore(p *pgStore, options *Options) *Store {
	p.EditDocument = p.editDocument
	p.Sync = p.syncFetches
	p.id = rand.Uint64()
	p.notifier.ticket = uint64(rand.Uint32())
	if options != nil {
		p.options = *options
	}
	p.options.Prefix = cmp.Or(p.options.Prefix, defaultPrefix)
	p.settings = storeparts.SettingsCheck{Find: p.findBadSettings, HasStreams: p.hasStreams, Logger: p.options.Logger}
	p.clock.Override = p.options.Clock
	p.names, p.err = parsePrefix(p.options.Prefix)
	p.notifier.failures = &storeparts.FailureLog{Logger: p.options.Logger, Task: "NOTIFY", Effect: "other processes find new events only by polling"}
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
	p.jobs = storeparts.NewJobPool(&p.life, p.describeForJobs(), p.runJobStatements, p.runJobTx, p.alterJobTable)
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
	pool      *poolConn
	fetchConn stickySource
	fetchPool poolConn // uses fetchConn
	options   Options
	names     names
	err       error // set if the arguments to New were invalid; every call returns it
	clock     storeparts.DatabaseClock
	life      storeparts.Lifetime
	settings  storeparts.SettingsCheck
	jobs      storeparts.JobPool

	statements sync.Map         // name → SQL
	streams    storeparts.Cache // name → *stream
	groups     storeparts.Cache // groupKey → *group

	id       uint64 // distinguishes this store's notifications from those of others
	watches  watches
	listen   sync.Once
	notifier notifier
	traffic  storeparts.Cache // stream name → *txTraffic

	reportDropped atomic.Pointer[func(context.Context, store.DroppedEvent)]
}

// begin returns an error if the store is misconfigured or closed, or if ctx is done.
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
