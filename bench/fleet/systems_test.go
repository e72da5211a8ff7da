package fleet

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	_ "modernc.org/sqlite"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/bench/internal/cputime"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/redisstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// system is a group, or a peer's queue, in an empty database.
type system struct {
	proxy network
	// publish appends numbered events, without the proxy.
	publish func(first, count int)
	// connect returns another process, which uses the proxy.
	connect func() process
	// countWAL returns how many bytes PostgreSQL has logged. It returns 0 for other databases.
	countWAL func() int64
	// measureCPU returns the CPU time of the database, which on SQLite is that of this program.
	measureCPU func() time.Duration
}

// network lies between the processes and their database.
type network interface {
	Trips() int64
	SetDelay(delay time.Duration)
}

// noNetwork is for SQLite.
type noNetwork struct{}

func (noNetwork) Trips() int64           { return 0 }
func (noNetwork) SetDelay(time.Duration) {}

// withCPUOf returns the system with the CPU time of a process as its only cost.
func (s system) withCPUOf(pid int) system {
	s.countWAL = func() int64 { return 0 }
	s.measureCPU = func() time.Duration { return cputime.Measure(pid) }
	return s
}

// process consumes until ctx ends.
type process func(ctx context.Context) error

// order is the payload of an event, and a job of River.
type order struct {
	Number int
	Text   string
}

func (order) Kind() string { return "order" }

var orderText = strings.Repeat("x", 180)

// poolSize is the number of connections of a process on PostgreSQL, apart from those that its handlers need.
const poolSize = 3

// servers starts each server when the first scene needs it.
type servers struct {
	postgres func() *testservers.Cluster
}

func newServers(tb testing.TB) *servers {
	tb.Helper()
	return &servers{postgres: sync.OnceValue(func() *testservers.Cluster { return testservers.OwnPostgres(tb, "max_connections=700") })}
}

func (r *servers) prepare(tb testing.TB, s scene, logger *slog.Logger, handle func(int)) system {
	tb.Helper()
	g := group{TB: tb, scene: s, logger: logger, handle: handle}
	switch s.kind() {
	case "river":
		return g.addCosts(g.prepareRiver(r.postgres()), r.postgres())
	case "dbos":
		return g.addCosts(g.prepareDBOS(r.postgres()), r.postgres())
	case "asynq":
		server := testservers.OwnRedis(tb)
		return g.prepareAsynq(server.Address()).withCPUOf(server.PID())
	case "riversqlite":
		return g.prepareRiverOnSQLite(filepath.Join(tb.TempDir(), "fleet.db")).withCPUOf(os.Getpid())
	case "sqlite":
		return g.prepareRheo("", filepath.Join(tb.TempDir(), "fleet.db"), g.openSQLite).withCPUOf(os.Getpid())
	case "mariadb":
		server := testservers.MySQL(tb)
		return g.prepareRheo(server.Address(), server.DSN(server.CreateDatabase(tb)), g.openMySQL).withCPUOf(server.PID())
	case "mongodb":
		server := testservers.OwnMongoSet(tb, 1)[0]
		return g.prepareRheo(server.Address(), server.URL(), g.openMongo).withCPUOf(server.PID())
	case "redis":
		server := testservers.OwnRedis(tb)
		return g.prepareRheo(server.Address(), server.URL(), g.openRedis).withCPUOf(server.PID())
	}
	server := r.postgres()
	return g.addCosts(g.prepareRheo(server.Address(), server.Database(tb), g.openPostgres), server)
}

// group builds a system.
type group struct {
	testing.TB
	scene  scene
	logger *slog.Logger
	handle func(number int)
}

func (g group) check(err error) {
	g.Helper()
	if err != nil {
		g.Fatal(err)
	}
}

func (g group) addCosts(s system, server *testservers.Cluster) system {
	s = s.withCPUOf(server.PID())
	pool := g.openPool(server.URL("postgres"), 1)
	s.countWAL = func() (bytes int64) {
		g.check(pool.QueryRow(g.Context(), "SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint").Scan(&bytes))
		return bytes
	}
	return s
}

func (g group) closeLater(c io.Closer) { g.Cleanup(func() { _ = c.Close() }) }

// prepareRheo creates the stream and the group. Open returns a store with its own connections, and its handler.
// The address is empty for a database without a server.
func (g group) prepareRheo(address, url string, open func(url string) (rheo.Store, rheo.Handler)) system {
	var link network = noNetwork{}
	distantURL := url
	if address != "" {
		proxy := testservers.NewProxy(g, address)
		link = proxy
		distantURL = strings.Replace(url, address, proxy.Address(), 1)
	}
	newClient := func(url string) (*rheo.Client, rheo.Handler) {
		store, handler := open(url)
		g.closeLater(store.(io.Closer))
		if schema, ok := store.(interface {
			EnsureSchema(ctx context.Context) error
		}); ok {
			g.check(schema.EnsureSchema(g.Context()))
		}
		return rheo.New(store, &rheo.Options{Logger: g.logger}), handler
	}
	writer, _ := newClient(url)
	orders, err := writer.EnsureStream(g.Context(), "orders", &rheo.StreamConfig{Partitions: g.scene.partitions})
	g.check(err)
	config := rheo.GroupConfig{Ordering: rheo.OrderingNone}
	if g.scene.has(byKey) {
		config.Ordering = rheo.OrderingKey
	}
	if g.scene.has(filtered) {
		config.Filter.Types = []string{"order"}
	}
	_, err = orders.EnsureGroup(g.Context(), "billing", &config)
	g.check(err)
	for _, name := range g.scene.listOtherGroups() {
		if g.scene.has(idleGroups) {
			config.Filter.Types = []string{name}
		}
		_, err = orders.EnsureGroup(g.Context(), name, &config)
		g.check(err)
	}
	connect := func() process {
		client, handler := newClient(distantURL)
		return g.newProcess(client.Stream("orders"), handler)
	}
	return system{proxy: link, publish: g.newPublisher(orders, url), connect: connect}
}

func (g group) newPublisher(orders *rheo.Stream, url string) func(first, count int) {
	if g.scene.load != single || g.scene.kind() != "postgres" {
		return func(first, count int) {
			_, err := orders.Append(g.Context(), g.newEvents(first, count)...)
			g.check(err)
		}
	}
	pool := g.openPool(url, 1)
	return func(first, count int) {
		g.check(pgx.BeginFunc(g.Context(), pool, func(tx pgx.Tx) error {
			return orders.AppendTx(g.Context(), pgstore.PgxTx(tx), g.newEvents(first, count)...)
		}))
	}
}

// newProcess returns a process with a consumer for each group.
func (g group) newProcess(orders *rheo.Stream, handler rheo.Handler) process {
	consumers := []*rheo.Consumer{rheo.NewConsumer(orders.Group("billing"), handler, nil)}
	for _, name := range g.scene.listOtherGroups() {
		consumers = append(consumers, rheo.NewConsumer(orders.Group(name), func(context.Context, *rheo.Delivery) error { return nil }, nil))
	}
	return func(ctx context.Context) error { return rheo.RunAll(ctx, consumers...) }
}

func (g group) drawKey() string {
	if g.scene.has(fewKeys) {
		return strconv.Itoa(rand.N(200))
	}
	return strconv.Itoa(rand.N(10_000))
}

// newEvents returns numbered orders, and between them the events that a filter passes.
func (g group) newEvents(first, count int) (events []rheo.Event) {
	for number := first; number < first+count; number++ {
		e := rheo.Event{Type: "order", Key: g.drawKey(), Payload: fmt.Appendf(nil, `{"Number":%d,"Text":%q}`, number, orderText)}
		events = append(events, e)
		if g.scene.has(filtered) && number%2 == 0 {
			e.Type = "visit"
			events = append(events, e)
		}
	}
	return events
}

func (g group) plainHandler() rheo.Handler {
	return rheo.HandleJSON(func(_ context.Context, _ *rheo.Delivery, o order) error {
		g.handle(o.Number)
		return nil
	})
}

func (g group) openPostgres(url string) (rheo.Store, rheo.Handler) {
	if !g.scene.has(inTx) {
		return pgstore.New(g.openPool(url, poolSize), nil), g.plainHandler()
	}
	pool := g.openPool(url, poolSize+handlers+len(g.scene.listOtherGroups()))
	return pgstore.New(pool, nil), rheo.HandleJSON(rheo.InTx(pgstore.NewTransactor(pool), func(_ context.Context, _ pgx.Tx, _ *rheo.Delivery, o order) error {
		g.handle(o.Number)
		return nil
	}))
}

// openPool returns a pool whose connections are all open.
func (g group) openPool(url string, size int) *pgxpool.Pool {
	config, err := pgxpool.ParseConfig(url)
	g.check(err)
	config.MaxConns = int32(size) //nolint:gosec // it is small
	pool, err := pgxpool.NewWithConfig(context.WithoutCancel(g.Context()), config)
	g.check(err)
	g.Cleanup(pool.Close)
	conns := make([]*pgxpool.Conn, size)
	for i := range conns {
		conns[i], err = pool.Acquire(g.Context())
		g.check(err)
	}
	for _, conn := range conns {
		conn.Release()
	}
	return pool
}

func (g group) openMySQL(dsn string) (rheo.Store, rheo.Handler) {
	db, err := sql.Open("mysql", dsn)
	g.check(err)
	g.closeLater(db)
	size := poolSize + len(g.scene.listOtherGroups())
	handler := g.plainHandler()
	if g.scene.has(inTx) {
		size += handlers
		txs := rheo.NewTransactor(db, db.BeginTx, nil)
		handler = rheo.HandleJSON(rheo.InTx(txs, func(_ context.Context, _ *sql.Tx, _ *rheo.Delivery, o order) error {
			g.handle(o.Number)
			return nil
		}))
	}
	db.SetMaxOpenConns(size)
	db.SetMaxIdleConns(size)
	return mysqlstore.New(db, nil), handler
}

func (g group) openSQLitePool(path string) *sql.DB {
	db, err := sql.Open("sqlite", "file:"+path+"?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)")
	g.check(err)
	g.closeLater(db)
	return db
}

func (g group) openSQLite(path string) (rheo.Store, rheo.Handler) {
	return sqlitestore.New(g.openSQLitePool(path), nil), g.plainHandler()
}

func (g group) openMongo(url string) (rheo.Store, rheo.Handler) {
	client, err := mongo.Connect(options.Client().ApplyURI(url).SetMinPoolSize(poolSize))
	g.check(err)
	g.Cleanup(func() { _ = client.Disconnect(context.WithoutCancel(g.Context())) })
	return mongostore.New(client.Database("fleet"), nil), g.plainHandler()
}

func (g group) openRedis(url string) (rheo.Store, rheo.Handler) {
	config, err := redis.ParseURL(url)
	g.check(err)
	client := redis.NewClient(config)
	g.closeLater(client)
	return redisstore.New(client, nil), g.plainHandler()
}

// By default River waits 100 ms between two fetches, which would leave its workers idle.
const riverCooldown = 5 * time.Millisecond

func (g group) chooseRiverCooldown() time.Duration {
	if g.scene.has(defaultCooldown) {
		return river.FetchCooldownDefault
	}
	return riverCooldown
}

func (g group) prepareRiver(server *testservers.Cluster) system {
	url := server.Database(g)
	proxy := testservers.NewProxy(g, server.Address())
	admin := g.openPool(url, poolSize)
	migrator, err := rivermigrate.New(riverpgxv5.New(admin), &rivermigrate.Config{Logger: g.logger})
	g.check(err)
	_, err = migrator.Migrate(g.Context(), rivermigrate.DirectionUp, nil)
	g.check(err)
	writer, err := river.NewClient(riverpgxv5.New(admin), &river.Config{Logger: g.logger, FetchCooldown: g.chooseRiverCooldown()})
	g.check(err)

	publish := func(first, count int) {
		jobs := make([]river.InsertManyParams, 0, count)
		for i := range count {
			args := order{first + i, orderText}
			jobs = append(jobs, river.InsertManyParams{Args: args})
			if !g.scene.has(fiveGroups) {
				continue
			}
			for _, queue := range g.scene.listOtherGroups() {
				jobs = append(jobs, river.InsertManyParams{Args: args, InsertOpts: &river.InsertOpts{Queue: queue}})
			}
		}
		_, err := writer.InsertMany(g.Context(), jobs)
		g.check(err)
	}
	analyze := sync.OnceFunc(func() { // with old statistics, River's fetch reads the whole backlog
		_, err := admin.Exec(g.Context(), "ANALYZE river_job")
		g.check(err)
	})
	connect := func() process {
		analyze()
		size := poolSize + len(g.scene.listOtherGroups())
		if g.scene.has(inTx) {
			size += handlers
		}
		return g.connectRiver(g.openPool(proxy.URL(g, url), size))
	}
	return system{proxy: proxy, publish: publish, connect: connect}
}

func (g group) connectRiver(pool *pgxpool.Pool) process {
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(ctx context.Context, job *river.Job[order]) error {
		if job.Queue != river.QueueDefault {
			return nil
		}
		if !g.scene.has(inTx) {
			g.handle(job.Args.Number)
			return nil
		}
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			g.handle(job.Args.Number)
			_, err := river.JobCompleteTx[*riverpgxv5.Driver](ctx, tx, job)
			return err
		})
	}))
	queues := make(map[string]river.QueueConfig)
	for _, name := range append(g.scene.listOtherGroups(), river.QueueDefault) {
		queues[name] = river.QueueConfig{MaxWorkers: handlers}
	}
	config := &river.Config{Logger: g.logger, Workers: workers, FetchCooldown: g.chooseRiverCooldown(), Queues: queues}
	client, err := river.NewClient(riverpgxv5.New(pool), config)
	g.check(err)
	return newRiverProcess(client)
}

func newRiverProcess[Tx any](client *river.Client[Tx]) process {
	return func(ctx context.Context) error {
		lasting := context.WithoutCancel(ctx)
		if err := client.Start(lasting); err != nil {
			return err
		}
		<-ctx.Done()
		return client.Stop(lasting)
	}
}
