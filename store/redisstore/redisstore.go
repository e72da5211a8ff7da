// Package redisstore stores events in your Redis server or cluster. It requires Redis 6.2 or later, or Valkey. Each
// partition is a Redis Stream, and each group is a consumer group on it.
//
// # Set-up
//
// Add the module to your project:
//
//	go get github.com/rheo-go/rheo/store/redisstore
//
// Then create a store from your github.com/redis/go-redis/v9 client. There is no schema to install.
//
//	rdb := redis.NewClient(&redis.Options{Addr: "localhost:6379"})
//	defer rdb.Close()
//	store := redisstore.New(rdb, nil)
//	defer store.Close()
//	client := rheo.New(store, nil)
//
// # Durability
//
// Redis keeps everything in memory, so your events are only as safe as its persistence settings. A new store
// needs appendonly yes or a replica, unless you set [Options].AllowDataLoss. With appendfsync always, an event is on
// disk when Append returns. With everysec, a machine crash can lose the last second of events. [Store.Advise] reports
// risky settings. If Redis does lose data, calls fail with an error that names the key instead of silently starting
// over with an empty stream.
//
// # Limitations
//
// Some guarantees are weaker than with the SQL stores:
//   - An append to several partitions is atomic within each partition, but not as a whole.
//   - An erased event can no longer be read, but its bytes remain in Redis's memory and files until the
//     neighbouring events are removed.
//   - The store cannot join your transactions. For exactly-once effects in a SQL database, use
//     [github.com/rheo-go/rheo/inbox].
//
// For server settings, memory use, clusters and ACL permissions, see docs/guides/redis.md in the repository.
package redisstore

// # Terms in the source
//
//   - A group's position is the sequence after which events are new to it. Its cursor is the highest position that it
//     has reached, so the cursor is above the position during a replay.
//   - An event is pending if its group has reached but not finished it. It then has a row in the Redis pending list,
//     whose owner is either the process that holds the lease or a reserved name that says why the event is waiting
//     (pending.lua).
//   - A key rule is per-key ordering or a per-key cap on leases. Fetches identify a key by its digest, and a collision
//     merely makes two keys wait for each other.
//   - When many events are waiting, they are parked: indexed in a queue per key, called a lane (lanes.lua).
//   - An event gets a strike when its lease expires. Two strikes make it a suspect, a possible poison message.
//   - An event is held while a circuit breaker defers it, and given up once an operator has ended its attempts.
//   - A key's lane is closed while the key is rate-limited or paused.
//   - A hint is a notification that wakes consumers. redisStore.hubs distributes them within the process.
//   - A selection is the set of new events that match a group's filter (select.go).
//   - A record is the JSON that holds a stream's or group's settings (records.go). Limits and heartbeats have their own
//     kinds of record.
//
// # Changing the source
//
// Every change to events or groups is a script in the directory lua. Each script is assembled from prelude.lua, which
// has the rules and helpers for all scripts, and the files on its "Includes" line. keys.go names the Redis keys, and
// group_state.lua documents a group's fields. To find the caller of lua/trim.lua, search for loadScript("trim").
//
// Go passes KEYS and ARGV by position, so change both sides together. Each release runs its own scripts, so arguments
// and replies may change, but stored data may not. Every delivery rule is also implemented in Go and in SQL, in the
// files that docs/design/rules.md lists. TestConformance checks the guarantees, TestCutOff checks interrupted calls,
// and TestPairs checks concurrent ones.

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Options configures a [Store].
type Options struct {
	// Prefix is prepended to every key name, followed by a colon. Default: "rheo".
	Prefix string
	// IdempotencyWindow saves memory by letting Redis forget an event's ID between one and two windows after the
	// append. If you append the same ID after that, for example in a replay, the event may be stored twice. Give all
	// processes the same window, of at least 1s. Default: an ID is remembered for as long as its event is in the log.
	IdempotencyWindow time.Duration
	// AllowDataLoss accepts a server that would lose events, because it may evict keys, or has neither an append-only
	// file nor a replica. Set it for tests and caches. By default, a store that has no streams yet refuses such a
	// server, and a store that has streams logs a warning.
	AllowDataLoss bool
	// WithoutBlockingReads polls for events from other processes instead of using blocking reads. Set it if Rheo
	// must not open its own connections.
	WithoutBlockingReads bool
	// PollInterval is how often consumers poll for new events when no notification wakes them. Default: 1s.
	PollInterval time.Duration
	// Logger receives a warning if Redis may lose events, or has lost a consumer group. Default: [slog.Default].
	Logger *slog.Logger
	// Clock replaces the clock in the conformance suite. Default: the Redis server's clock.
	Clock storekit.Clock
}

// Store keeps events in Redis. Pass it to [rheo.New].
type Store struct {
	backend
	own *redisStore
}

// backend has the methods that only Rheo calls. Embedding them as an interface keeps them out of Store's documentation.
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
	store.QuietFinder
}

// New returns a store that uses your client. It does not connect, and it never closes the client.
//
// The client must be a *redis.Client (including a Sentinel failover client) or a *redis.ClusterClient that does not
// read from replicas. With any other client, all calls return [rheo.ErrUnsupported].
func New(client redis.UniversalClient, options *Options) *Store {
	var o Options
	if options != nil {
		o = *options
	}
	o.Prefix = cmp.Or(o.Prefix, "rheo")
	o.Logger = cmp.Or(o.Logger, slog.Default())
	rs := &redisStore{client: client, options: o, err: cmp.Or(checkClient(client), o.check())}
	rs.EditDocument = rs.editDocument
	rs.settings = storeparts.SettingsCheck{Find: rs.findBadSettings, HasStreams: rs.hasStreams, Logger: o.Logger}
	return &Store{backend: rs, own: rs}
}

// Ping checks that Redis is reachable and lets Rheo run scripts.
func (s *Store) Ping(ctx context.Context) error {
	if err := s.own.beginCall(ctx); err != nil {
		return err
	}
	_, err := s.own.runScript(ctx, readOnly, checkServerScript, nil)
	return err
}

// Close closes the connections used for blocking reads. Call it after all consumers have stopped. It does not close
// your client.
func (s *Store) Close() error {
	s.own.life.Close()
	return nil
}

// redisStore implements [rheo.Store].
type redisStore struct {
	storeparts.Documents
	client  redis.UniversalClient
	options Options
	err     error // set if New's arguments were invalid; every call returns it
	life    storeparts.Lifetime

	streams  storeparts.Cache // name → *stream
	groups   storeparts.Cache // groupName → *group
	hubs     storeparts.Hints
	listener listener
	resets   storeparts.Throttle
	settings storeparts.SettingsCheck
	renewing atomic.Bool // renewConnections is running
	hasSlots atomic.Bool // the server has refused a script with CROSSSLOT, so it is really a cluster
	// missesIDs is set once FindIDs has met events that the ID index doesn't cover, as when the rheo command reads the
	// stream of a program that has an idempotency window.
	missesIDs atomic.Bool
}

func checkClient(client redis.UniversalClient) error {
	isNil := client == nil
	switch c := client.(type) {
	case *redis.Client:
		isNil = c == nil
	case *redis.ClusterClient:
		isNil = c == nil
		if c != nil && c.Options().ReadOnly {
			return fmt.Errorf("%w: the cluster client reads from replicas, which may lack the latest events; "+
				"use a client without ReadOnly, RouteByLatency and RouteRandomly", rheo.ErrUnsupported)
		}
	case nil:
	default:
		return fmt.Errorf("%w: the client is a %T; use a *redis.Client or a *redis.ClusterClient", rheo.ErrUnsupported, client)
	}
	if isNil {
		return fmt.Errorf("%w: the Redis client must not be nil", rheo.ErrInvalid)
	}
	return nil
}

func (o *Options) check() error {
	isNotPrintable := func(r rune) bool { return !unicode.IsPrint(r) }
	switch {
	case len(o.Prefix) > store.MaxNameBytes:
		return fmt.Errorf("%w: Options.Prefix has %d bytes, the limit is %d", rheo.ErrInvalid, len(o.Prefix), store.MaxNameBytes)
	case !utf8.ValidString(o.Prefix) || strings.ContainsFunc(o.Prefix, isNotPrintable) || strings.ContainsAny(o.Prefix, "{}"):
		return fmt.Errorf("%w: Options.Prefix is %q, must be printable and without braces, which have a meaning in a cluster",
			rheo.ErrInvalid, o.Prefix)
	case o.IdempotencyWindow != 0 && (o.IdempotencyWindow < time.Second || o.IdempotencyWindow > store.MaxDelay):
		return fmt.Errorf("%w: Options.IdempotencyWindow is %v, must be %v to %v",
			rheo.ErrInvalid, o.IdempotencyWindow, time.Second, store.MaxDelay)
	case o.PollInterval < 0:
		return fmt.Errorf("%w: Options.PollInterval is %v, must not be negative", rheo.ErrInvalid, o.PollInterval)
	}
	return nil
}

// Capabilities implements [rheo.Store].
func (rs *redisStore) Capabilities() store.Capabilities {
	mechanisms := []string{"consumer groups", "scripts"}
	if !rs.options.WithoutBlockingReads {
		mechanisms = append(mechanisms, "blocking reads")
	}
	return store.Capabilities{
		Guarantees: store.Guarantees{Durable: true, Shared: true},
		Mechanisms: mechanisms,
		Timing:     store.Timing{PollInterval: rs.options.PollInterval},

		ForgetsIDs:         rs.options.IdempotencyWindow > 0 || rs.missesIDs.Load(),
		RecordsChanges:     true,
		WakesHeld:          true,
		StopsHandlers:      true,
		KeepsProgress:      true,
		IgnoresMaxAttempts: true,
		KeepsOpen:          true,
	}
}

// beginCall returns an error if the store is misconfigured or closed, or if ctx is done.
func (rs *redisStore) beginCall(ctx context.Context) error {
	if rs.err != nil {
		return rs.err
	}
	return rs.life.Begin(ctx)
}

// readTime returns the Redis server's time, or the test clock's if there is one.
func (rs *redisStore) readTime(ctx context.Context) (time.Time, error) {
	if rs.options.Clock != nil {
		return rs.options.Clock.Now().UTC().Truncate(time.Microsecond), nil
	}
	now, err := runReads(ctx, rs, func() (time.Time, error) { return rs.client.Time(ctx).Result() })
	return now.UTC(), err
}

// testTime returns the test clock's time as a script argument. It is empty in production, where scripts use the
// server's clock.
func (rs *redisStore) testTime() string {
	if rs.options.Clock == nil {
		return ""
	}
	return formatInt(rs.options.Clock.Now().UnixMicro())
}
