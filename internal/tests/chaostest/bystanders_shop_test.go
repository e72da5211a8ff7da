package chaostest_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/observe"
)

// sharedServer hosts a store and its twins, which are separate stores with the same stream and group names.
type sharedServer struct {
	address address
	twins   []address
	lacks   []*bystander               // those that cannot exist on this kind of store
	masters []*testservers.RedisServer // only in a cluster
}

func newSharedServer(t *testing.T, name string) *sharedServer {
	t.Helper()
	s := new(sharedServer)
	switch name {
	case fileStore: // a directory belongs to one store in one process
		return &sharedServer{address: address{kind: name, place: t.TempDir()}, lacks: []*bystander{otherStore, newProcess, ownWrites}}
	case redisCluster:
		nodes := testservers.OwnRedisCluster(t, 0)
		s.masters = nodes.Masters
		s.address = address{kind: redisStore, place: strings.Join(nodes.Addresses(), ",")}
	case mysqlStore:
		server := testservers.OwnMySQL(t, "--innodb-lock-wait-timeout=3600") // so that no timeout rescues a bystander
		s.address = address{kind: name, place: server.DSN(server.CreateDatabase(t))}
		s.twins = []address{{kind: name, place: server.DSN(server.CreateDatabase(t))}}
	case mongoStore:
		s.address = address{kind: name, place: testservers.OwnMongoSet(t, 1, "--setParameter=transactionLifetimeLimitSeconds=3600").URL()}
	default:
		s.address = address{kind: name, place: newPlace(t, name)}
	}
	s.twins = append(s.twins, address{kind: s.address.kind, place: s.address.place, prefix: "twin_"})
	admin := mustConnect(t, s.address)
	if admin.hasTransactions() {
		noError(t, admin.createEffects(t.Context()))
	}
	if name == postgresStore {
		// These twins rely on notifications alone, because a poll would hide that one of them takes the other's.
		for _, schema := range []string{"acme", "globex"} {
			noError(t, errorOf(admin.db.Exec("CREATE SCHEMA "+schema)))
			s.twins = append(s.twins, address{kind: name, place: s.address.place + "&search_path=" + schema, poll: time.Hour})
		}
	}
	return s
}

// shop is a service that meets one disturbance. Its consumers share a process, so they also compete for its connections.
type shop struct {
	t                 *testing.T
	server            *sharedServer
	billing           rheo.GroupConfig
	invoices, reviews *feed
	twins             []*feed
	keys              [2]string // a healthy key for each partition
	rounds            int       // how often each bystander does its work, so that slipping through once is not enough
	nearest           int       // the partition of the trouble, unless it is unreachable
	log               lockedText
	fetches           fetchTimes
}

// fetchTimes is an observer that measures the fetches of the import, which are the ones that return several events.
type fetchTimes struct {
	count, total atomic.Int64
}

func (*fetchTimes) Start(ctx context.Context, _ observe.Operation) context.Context { return ctx }

func (*fetchTimes) Notice(context.Context, observe.Notice) {}

func (f *fetchTimes) End(_ context.Context, operation observe.Operation, result observe.Result) {
	if operation.Name == "store.fetch" && result.Count > 1 {
		f.count.Add(1)
		f.total.Add(int64(result.Duration))
	}
}

func (f *fetchTimes) average() time.Duration {
	return time.Duration(f.total.Load() / max(f.count.Load(), 1))
}

// feed is a stream as one process uses it, with transactions wherever the store has them.
type feed struct {
	*rheo.Stream
	conn    *connection
	process rheo.Handler
	handled sync.Map // by group name and event ID
}

// troubleType is the type of the events that cause a disturbance.
const troubleType = "trouble"

// openShop starts all consumers except billing's. In a cluster, the names with number 0 put the troubled partition on a master
// that has none of the other partitions.
func openShop(t *testing.T, server *sharedServer, number int, config rheo.GroupConfig) *shop {
	t.Helper()
	config.Ordering = cmp.Or(config.Ordering, rheo.OrderingNone)
	config.MaxAttempts = -1
	config.MinRetryDelay = 10 * time.Millisecond
	config.MaxRetryDelay = 100 * time.Millisecond
	s := &shop{t: t, server: server, billing: config, rounds: 5}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(shorten(errors.New(s.log.String())))
		}
	})
	conn := mustConnect(t, server.address)
	s.invoices = s.openFeed(conn, fmt.Sprint("invoices-", number))
	s.reviews = s.openFeed(conn, fmt.Sprint("reviews-", number))
	s.keys = [2]string{s.findKey("ada", 0), s.findKey("bob", 1)}
	for _, twin := range server.twins {
		s.twins = append(s.twins, s.openFeed(mustConnect(t, twin), s.invoices.Name()))
	}
	s.consume(s.invoices, search, s.invoices.handle)
	for _, f := range append([]*feed{s.reviews}, s.twins...) {
		s.consume(f, billing, f.handle)
	}
	return s
}

// ensureAll does what a process does each time it starts.
func (s *shop) ensureAll(ctx context.Context, conn *connection, name string) (*rheo.Stream, error) {
	if err := ensureSchema(ctx, conn.store); err != nil {
		return nil, err
	}
	logger := slog.New(slog.NewTextHandler(&s.log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	client := rheo.New(conn.store, &rheo.Options{Logger: logger, Observer: &s.fetches, ProcessName: rand.Text()})
	stream, err := client.EnsureStream(ctx, name, &rheo.StreamConfig{Partitions: len(s.keys)})
	if err != nil {
		return nil, err
	}
	return stream, errors.Join(errorOf(stream.EnsureGroup(ctx, search, &onlyHealthy)), errorOf(stream.EnsureGroup(ctx, billing, &s.billing)))
}

func (s *shop) openFeed(conn *connection, name string) *feed {
	stream, err := s.ensureAll(s.t.Context(), conn, name)
	noError(s.t, err)
	f := &feed{Stream: stream, conn: conn, process: func(context.Context, *rheo.Delivery) error { return nil }}
	if conn.hasTransactions() {
		f.process = conn.handleInTx(func(context.Context, transaction, *rheo.Delivery) error { return nil })
	}
	return f
}

func (f *feed) handle(ctx context.Context, d *rheo.Delivery) error {
	err := f.process(ctx, d)
	if err == nil {
		f.handled.Store(d.Group+d.ID, true)
	}
	return err
}

func (f *feed) publish(ctx context.Context, event rheo.Event) error {
	if !f.conn.hasTransactions() {
		return errorOf(f.Append(ctx, event))
	}
	return f.conn.inTx(ctx, func(ctx context.Context, tx transaction) error { return f.AppendTx(ctx, tx.joined, event) })
}

// deliver publishes an event and waits until the group has handled it.
func (f *feed) deliver(ctx context.Context, group, key string) error {
	event := rheo.Event{ID: rand.Text(), Key: key, Type: healthy}
	if err := f.publish(ctx, event); err != nil {
		return fmt.Errorf("publish: %w", err)
	}
	for pause(ctx, 10*time.Millisecond) {
		if _, ok := f.handled.Load(group + event.ID); ok {
			return nil
		}
	}
	return errors.New("its event was published, but not handled")
}

func (s *shop) useOtherKey(ctx context.Context) error {
	return s.invoices.deliver(ctx, billing, s.keys[0])
}

func (s *shop) useOtherPartition(ctx context.Context) error {
	return s.invoices.deliver(ctx, billing, s.keys[1])
}

func (s *shop) useOtherGroup(ctx context.Context) error {
	return s.invoices.deliver(ctx, search, s.keys[s.nearest])
}

func (s *shop) useOtherStream(ctx context.Context) error {
	return s.reviews.deliver(ctx, billing, s.keys[s.nearest])
}

func (s *shop) useTwins(ctx context.Context) (err error) {
	for _, twin := range s.twins {
		err = errors.Join(err, twin.deliver(ctx, billing, s.keys[s.nearest]))
	}
	return err
}

func (s *shop) startProcess(ctx context.Context) error {
	conn, err := connect(ctx, s.server.address)
	if err != nil {
		return err
	}
	_, err = s.ensureAll(ctx, conn, s.invoices.Name())
	return errors.Join(err, conn.close())
}

func (s *shop) writeOwnData(ctx context.Context) error {
	conn := s.invoices.conn
	if conn.kind == redisStore {
		return conn.redis.Incr(ctx, "requests:{"+s.reviews.Name()+"}").Err()
	}
	return conn.inTx(ctx, func(ctx context.Context, tx transaction) error { return tx.write(ctx, effect{}) })
}

// start runs a task whose context is cancelled when the test ends.
func (s *shop) start(task func(context.Context)) {
	var running sync.WaitGroup
	running.Go(func() { task(s.t.Context()) })
	s.t.Cleanup(running.Wait)
}

func (s *shop) repeat(task func(context.Context)) {
	s.start(func(ctx context.Context) {
		for pause(ctx, 50*time.Millisecond) {
			task(ctx)
		}
	})
}

func (s *shop) consume(f *feed, group string, handler rheo.Handler) {
	options := &rheo.ConsumerOptions{HandlerTimeout: time.Hour, StopTimeout: time.Second}
	if f == s.invoices && group == billing {
		options.LeaseDuration = 3 * time.Second // so that renewals and takeovers soon meet the trouble
	}
	s.start(func(ctx context.Context) {
		err := rheo.NewConsumer(f.Group(group), handler, options).Run(ctx)
		if ctx.Err() == nil {
			s.t.Errorf("the consumer of %s in %s stopped: %v", group, f.Name(), err)
		}
	})
}

// serveBilling starts the troubled group's consumer, with a special handler for the events of the disturbance.
func (s *shop) serveBilling(trouble rheo.Handler) {
	s.consume(s.invoices, billing, rheo.HandleTypes(map[string]rheo.Handler{troubleType: trouble, healthy: s.invoices.handle}))
}

func (s *shop) findKey(prefix string, partition int) string {
	for n := 0; ; n++ {
		key := fmt.Sprint(prefix, "-", n)
		found, err := s.invoices.PartitionOf(s.t.Context(), key)
		noError(s.t, err)
		if found == partition {
			return key
		}
	}
}

func (s *shop) appendTrouble(keys, eventsPerKey int) {
	for n := range keys {
		event := rheo.Event{Key: s.findKey(fmt.Sprint(troubleType, n), 0), Type: troubleType}
		noError(s.t, errorOf(s.invoices.Append(s.t.Context(), slices.Repeat([]rheo.Event{event}, eventsPerKey)...)))
	}
}

// leaveOpen makes a call in a transaction that stays open until the test ends.
func (s *shop) leaveOpen(call func(context.Context, rheo.Tx) error) error {
	result := make(chan error, 2)
	s.start(func(ctx context.Context) {
		result <- s.invoices.conn.inTx(ctx, func(ctx context.Context, tx transaction) error {
			if err := call(ctx, tx.joined); err != nil {
				return err
			}
			result <- nil
			<-ctx.Done()
			return ctx.Err()
		})
	})
	return <-result
}
