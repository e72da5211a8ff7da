// Package redisstore keeps events in your Redis server or cluster. It needs Redis 6.2 or later, or Valkey.
//
//	rdb := redis.NewClient(&redis.Options{Addr: "localhost:6379"}) // github.com/redis/go-redis/v9
//	store := redisstore.New(rdb, nil)
//	client := rheo.New(store, nil)
//
// Each partition is a Redis Stream, and each group is a consumer group of it.
//
// How you run Redis decides how safe your events are:
//   - Redis keeps everything in memory and writes it to disk as its settings say. With appendfsync always, an event is safe when
//     Append returns. With everysec, a crash of the machine can lose the last second. [Store.Advise] tells you if a setting is
//     dangerous.
//   - If Redis has lost data, calls return an error that names the key. Rheo does not start again with an empty stream.
//
// Three promises are weaker than in other stores:
//   - Redis remembers the ID of an event for a limited time: see [Options].IdempotencyWindow.
//   - An append to several partitions is atomic in each of them, but not as a whole.
//   - Nobody can read an erased event, but its bytes stay in the memory and the files of Redis until the events next to it are removed.
//
// The guide docs/guides/redis.md has the settings, the memory that events need, clusters, and the permissions for an ACL.
//
// # Terms in the source
//
// Each change of events or groups is a script in the directory lua. A script is joined from prelude.lua, which has call, PAGE, AT_ONCE and
// NEVER, and from the files that the lines "Includes" name. These files share functions and constants.
//
//   - The position of a group is the sequence after which events are new. The cursor is its highest position so far,
//     and so lies above the position during a replay.
//   - An event is pending if its group has begun and not finished it. It then has a row in the Redis pending list. The
//     owner of the row is the process with the lease, or says why the event waits (pending.lua).
//   - A key rule keeps the order of each event key, or caps its leases. Fetches know a key by its digest: after a
//     collision, two keys only wait for each other.
//   - If many events wait, they are parked: indexed in a queue for each key, its lane (lanes.lua).
//   - An event gets a strike when its lease expires. With two it is a suspect: a possible poison message.
//   - An event is held while a circuit breaker defers it, and given up if an operator has ended its attempts.
//   - A key, and so its lane, is closed while a rate limit or a pause blocks it.
//   - A hint wakes consumers, so that they fetch. redisStore.hubs passes hints on within the process.
//   - A selection has the new events that match a group's filter. Go code makes it.
//   - A record is the JSON with the settings of a stream or a group (records.go). Limits and heartbeats have
//     records of their own kind.
//
// # Changing the source
//
// keys.go names the keys, prelude.lua has the rules for all scripts, and group_state.lua the fields of a group. To find
// the caller of lua/trim.lua, search for loadScript("trim"). Go passes KEYS and ARGV by position, so change both sides
// together. Each release runs its own scripts, so arguments and replies may change, but nothing that is stored. A rule
// of delivery also exists in Go and SQL; docs/design/rules.md lists the files. TestConformance checks the promises,
// TestCutOff interrupted calls, and TestPairs concurrent ones.
package redisstore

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
	// Prefix begins the name of every key, followed by a colon. Default: "rheo".
	Prefix string
	// IdempotencyWindow is the time for which Redis remembers the ID of an event at least. If you append an event with the same
	// ID later than that, it may be stored twice. IDs that Rheo makes are remembered as long as the event exists. Other IDs need
	// about 100 bytes each, for up to two windows. Default: 24h. The minimum is 1s.
	IdempotencyWindow time.Duration
	// WithoutBlockingReads finds events of other processes by polling. Set it if Rheo may not open connections of its own.
	WithoutBlockingReads bool
	// PollInterval is the time after which consumers look for new events even if there was no notification. Default: 1s.
	PollInterval time.Duration
	// Logger receives a warning if Redis may evict keys, or has lost a consumer group. Default: [slog.Default].
	Logger *slog.Logger
	// Clock is for the conformance suite. Default: the clock of the Redis server.
	Clock storekit.Clock
}

// Store keeps events in Redis. Pass it to [rheo.New].
type Store struct {
	backend
	own *redisStore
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
	store.QuietFinder
}

// New returns a store that uses your client. It does not connect, and it never closes the client.
//
// The client must be a *redis.Client, which can also be one for Sentinel, or a *redis.ClusterClient that does not read from
// replicas. With any other client, all calls return [rheo.ErrUnsupported].
func New(client redis.UniversalClient, options *Options) *Store {
	var o Options
	if options != nil {
		o = *options
	}
	o.Prefix = cmp.Or(o.Prefix, "rheo")
	o.IdempotencyWindow = cmp.Or(o.IdempotencyWindow, 24*time.Hour)
	o.Logger = cmp.Or(o.Logger, slog.Default())
	rs := &redisStore{client: client, options: o, err: cmp.Or(checkClient(client), o.check())}
	rs.EditDocument = rs.editDocument
	rs.settings = storekit.SettingsCheck{Find: rs.findBadSettings, HasStreams: rs.hasStreams, Logger: o.Logger}
	return &Store{backend: rs, own: rs}
}

// Ping checks that Redis answers and lets Rheo run scripts.
func (s *Store) Ping(ctx context.Context) error {
	if err := s.own.beginCall(ctx); err != nil {
		return err
	}
	_, err := s.own.runScript(ctx, readOnly, checkServerScript, nil)
	return err
}

// Close ends the connections that wait for new events. Call it when all consumers have stopped. Your client stays open.
func (s *Store) Close() error {
	s.own.life.Close()
	return nil
}

// redisStore implements [rheo.Store].
type redisStore struct {
	storeparts.Documents
	client  redis.UniversalClient
	options Options
	err     error // what is wrong with the arguments of New; each call returns it
	life    storekit.Lifetime

	streams  storeparts.Cache // name → *stream
	groups   storeparts.Cache // groupName → *group
	hubs     storeparts.Hints
	listener listener
	resets   storekit.Throttle
	settings storekit.SettingsCheck
	renewing atomic.Bool // whether renewConnections is at work
	hasSlots atomic.Bool // whether Redis has refused a script with keys of several partitions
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
	case o.IdempotencyWindow < time.Second || o.IdempotencyWindow > store.MaxDelay:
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

		ForgetsIDs:     true,
		RecordsChanges: true,
		WakesHeld:      true,
		StopsHandlers:  true,
		KeepsProgress:  true,
		KeepsOpen:      true,
	}
}

// beginCall returns why no call can begin, if so.
func (rs *redisStore) beginCall(ctx context.Context) error {
	if rs.err != nil {
		return rs.err
	}
	return rs.life.Begin(ctx)
}

// readTime returns the time of the store's clock.
func (rs *redisStore) readTime(ctx context.Context) (time.Time, error) {
	if rs.options.Clock != nil {
		return rs.options.Clock.Now().UTC().Truncate(time.Microsecond), nil
	}
	now, err := runReads(ctx, rs, func() (time.Time, error) { return rs.client.Time(ctx).Result() })
	return now.UTC(), err
}

// testTime returns the time that a test has set, as scripts take it. It is empty if they use the clock of the server.
func (rs *redisStore) testTime() string {
	if rs.options.Clock == nil {
		return ""
	}
	return formatInt(rs.options.Clock.Now().UnixMicro())
}
