// Package mongostore stores events in your MongoDB database, alongside your own collections. It requires MongoDB
// 5.0 or later, and works with a standalone server, a replica set or a sharded cluster.
//
// # Set-up
//
// Add the module to your project:
//
//	go get github.com/rheo-go/rheo/store/mongostore
//
// Then create a store from your database, using go.mongodb.org/mongo-driver/v2, and let it create its indexes:
//
//	mongoClient, err := mongo.Connect(options.Client().ApplyURI("mongodb://localhost"))
//	...
//	store := mongostore.New(mongoClient.Database("shop"), nil)
//	defer store.Close()
//	err = store.EnsureSchema(ctx)
//	...
//	client := rheo.New(store, nil)
//
// To create the indexes with your own migration tool, see [Indexes].
//
// # Transactions
//
// On a replica set or sharded cluster, [SessionTx] lets you publish an event in the same transaction as your own
// data, and [HandleSessionTx] commits a handler's writes together with its acknowledgement:
//
//	err = orders.AppendTx(ctx, mongostore.SessionTx(session), placed)
//
//	handler := rheo.Route(Placed.HandleWith(mongostore.HandleSessionTx(mongoClient, bill)))
//
// Rheo itself does not need transactions, because it relies only on atomic single-document writes and unique indexes.
//
// For more, see docs/guides/mongo.md in the repository. The collections are described in docs/reference/mongo.md.
package mongostore

// # Terms in the source
//
//   - A commit is a document of the log, with consecutive events of one partition.
//   - A ledger has a group's cursor and open (unfinished) events in one partition. It is one document, together with
//     its newest dead letters. Package delivery changes it.
//   - Waiting rows are documents for the events that wait for long, so that the ledger stays small (package waiting).
//     The rows of one ledger are a set, the rows of one key are a lane, and the first row of a lane is its head.
//   - A note is a small document with which your transaction acknowledges an event. The ledger learns of it later.
//   - A repair is a change of ledgers by an operator, such as a replay, a seek or a give-up. A give-up makes an
//     unfinished event a dead letter.
//   - The place of a commit is its first sequence, and an entry is one of its events. Its random token shows who wrote
//     it, and Born which stream of that name it belongs to. A closing commit ends each partition of a deleted stream.
//   - A staged event is an event in memory, during its append.
//   - A look is the read before an append: where does the partition end, and does it have one of the IDs? Overtakers
//     are the commits of others between a look and its write. A merge is a write whose place the server chooses.
//   - The kept log has copies of the trimmed events that a group still needs.
//   - A page is a document with older dead letters, which its ledger names.
//
// # Changing the source
//
// The files append*.go write the log, and log*.go and query*.go read it. The files delivery*.go only read and write for
// package delivery, which has the rules of fetching and settling. Other calls change ledgers with updateLedgers.
// conn.go lists the collections, and schema.go the indexes. A change must keep these rules:
//
//   - A process can die after any command. So the steps of a call come in an order that another call can finish.
//   - A write without a reply may have happened. Find out by its token or version, or return [rheo.ErrAmbiguous].
//   - A call starts with begin, so that it does not join a transaction in the caller's context by accident.
//   - What a process remembers of a stream can be outdated, or ahead of the database after a restore.
//   - Processes of the last release use the same documents, so the names and meanings of fields must stay.
//
// TestConformance checks the promises, TestCutOff interrupted calls, and TestPairs concurrent ones.

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// Options configures a [Store].
type Options struct {
	// Prefix is prepended to every collection name. It may contain up to 64 letters, digits, underscores, hyphens
	// and dots. Default: "rheo_".
	Prefix string
	// WithoutChangeStream polls for events from other processes instead of using a change stream. Set it if your
	// MongoDB user is not allowed to open one. It has no effect on a standalone server, which has no change
	// streams.
	WithoutChangeStream bool
	// PollInterval is how often consumers poll for new events when no notification wakes them. Default: 1s, or 3s
	// while a change stream is open.
	PollInterval time.Duration
	// PayloadIndex indexes payloads and metadata, which speeds up queries on them but slows down appends. Once
	// EnsureSchema has created the index, every process that starts afterwards uses it, with or without this
	// option.
	PayloadIndex bool
	// Logger receives warnings about collection settings that can break Rheo's guarantees. Default: [slog.Default].
	Logger *slog.Logger
	// Clock replaces the clock in the conformance suite. Default: the MongoDB server's clock.
	Clock storekit.Clock
}

// withDefaults returns the options with their defaults, and what is wrong with them.
func (o *Options) withDefaults() (Options, error) {
	var c Options
	if o != nil {
		c = *o
	}
	c.Prefix = cmp.Or(c.Prefix, "rheo_")
	return c, checkPrefix(c.Prefix)
}

func checkPrefix(prefix string) error {
	const limit = 64
	allowed := func(r rune) bool {
		return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("_-.", r)
	}
	switch {
	case len(prefix) > limit:
		return fmt.Errorf("%w: Options.Prefix has %d bytes, the limit is %d", rheo.ErrInvalid, len(prefix), limit)
	case strings.ContainsFunc(prefix, func(r rune) bool { return !allowed(r) }):
		return fmt.Errorf("%w: Options.Prefix %q may have only letters, digits, '_', '-' and '.'", rheo.ErrInvalid, prefix)
	case strings.HasPrefix(prefix, "system.") || strings.HasPrefix(prefix, ".") || strings.Contains(prefix, ".."):
		return fmt.Errorf("%w: MongoDB allows no collection whose name begins with Options.Prefix %q", rheo.ErrInvalid, prefix)
	}
	return nil
}

// Store keeps events in MongoDB. Pass it to [rheo.New].
type Store struct {
	backend
	mongo *mongoStore
}

// backend has the methods that only Rheo calls. Because Store embeds it as an interface, they are not in its documentation.
type backend interface {
	rheo.Store
	rheo.Reorderer
	storeparts.DocumentKeeper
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
	store.QuietFinder
	store.TxFinisher
	store.Confirmer
}

// New returns a store that uses your database. It does not connect, and it never disconnects your client.
//
// The store sets its own read concern, write concern, read preference and BSON options, but uses your client's
// timeouts, pool and monitors.
func New(database *mongo.Database, options *Options) *Store {
	m := new(mongoStore)
	m.Engine = delivery.New(m.findDelivery)
	m.EditDocument = m.editDocument
	m.options, m.err = options.withDefaults()
	if m.err == nil && database == nil {
		m.err = fmt.Errorf("%w: the database must not be nil", rheo.ErrInvalid)
	}
	if m.err == nil {
		m.database = database
		m.collections = collectionsOf(database, m.options.Prefix)
	}
	m.clock.Override = m.options.Clock
	m.settings = storekit.SettingsCheck{Find: m.findBadSettings, HasStreams: m.hasStreams, Logger: m.options.Logger}
	return &Store{backend: m, mongo: m}
}

// EnsureSchema creates any missing indexes. Call it at startup, or create the [Indexes] yourself. It is safe for
// many processes to call it at once.
func (s *Store) EnsureSchema(ctx context.Context) error { return s.mongo.ensureSchema(ctx) }

// Ping checks that the database is reachable and the schema is installed.
func (s *Store) Ping(ctx context.Context) error { return s.mongo.ping(ctx) }

// Close closes the change stream that watches for new events. Call it after all consumers have stopped. It does not
// disconnect your client.
func (s *Store) Close() error {
	s.mongo.life.Close()
	return nil
}

// mongoStore implements [rheo.Store].
type mongoStore struct {
	storeparts.Documents
	*delivery.Engine
	err         error // what is wrong with the arguments of New; each call returns it
	options     Options
	database    *mongo.Database
	collections collections
	server      serverInfo
	clock       storekit.DatabaseClock
	schema      schemaState
	settings    storekit.SettingsCheck
	life        storekit.Lifetime

	hubs       storeparts.Hints
	listening  sync.Once        // begins with the first call of Notify
	isWatching atomic.Bool      // the change stream is open
	streams    storeparts.Cache // name → *stream
	groups     storeparts.Cache // groupName → *group
	commits    commitCache
	orphans    waiting.Orphans
}

// Capabilities implements [rheo.Store]. Transactions is false, because only the server knows whether it has them. Where it does,
// [SessionTx] works.
func (m *mongoStore) Capabilities() store.Capabilities {
	mechanisms := []string{"notifications", "compare and swap"}
	if !m.options.WithoutChangeStream {
		mechanisms = append(mechanisms, "change streams")
	}
	poll := m.options.PollInterval
	if poll == 0 && m.isWatching.Load() {
		poll = 3 * time.Second // a look takes two commands, and the change stream one each second
	}
	return store.Capabilities{
		Guarantees: store.Guarantees{Durable: true, Shared: true},
		Mechanisms: mechanisms,
		Timing:     store.Timing{PollInterval: poll},

		RecordsChanges: true,
		WakesHeld:      true,
		StopsHandlers:  true,
		KeepsProgress:  true,
		KeepsOpen:      true,
		MarksErased:    true,
	}
}

// begin is the first step of each call. The context that it returns has no session: if you call Rheo inside a transaction, the
// call belongs to the transaction only if you pass it a [SessionTx].
func (m *mongoStore) begin(ctx context.Context) (context.Context, error) {
	if m.err != nil {
		return nil, m.err
	}
	if err := m.life.Begin(ctx); err != nil {
		return nil, err
	}
	return withoutSession(ctx), nil
}

func withoutSession(ctx context.Context) context.Context {
	if mongo.SessionFromContext(ctx) == nil {
		return ctx
	}
	return mongo.NewSessionContext(ctx, nil)
}
