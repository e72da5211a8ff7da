package chaostest_test

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"
	_ "github.com/mattn/go-sqlite3"
	"github.com/redis/go-redis/v9"
	"go.mongodb.org/mongo-driver/v2/mongo"
	mongooptions "go.mongodb.org/mongo-driver/v2/mongo/options"
	_ "modernc.org/sqlite"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/redisstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// The stores that a campaign can use.
const (
	fileStore     = "file"
	mongoStore    = "mongo"
	sqliteStore   = "sqlite"
	postgresStore = "postgres"
	mysqlStore    = "mysql"
	redisStore    = "redis"
	redisCluster  = "redis-cluster"
)

var (
	serverStores  = []string{postgresStore, mysqlStore, redisStore, mongoStore}
	durableStores = []string{postgresStore, mysqlStore, redisStore, mongoStore, sqliteStore, fileStore}
)

// sqliteVariants has the connection options for SQLite's other driver and journal mode.
var sqliteVariants = map[string]string{
	"sqlite-journal":         "_journal_mode=DELETE",
	"sqlite-modernc":         "_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)",
	"sqlite-modernc-journal": "_pragma=busy_timeout(5000)&_pragma=journal_mode(DELETE)",
}

// newPlace returns where the store of a campaign is: a directory, a file or a URL. It starts a server if the store needs one.
func newPlace(tb testing.TB, kind string) string {
	tb.Helper()
	switch kind {
	case fileStore:
		return tb.TempDir()
	case mongoStore:
		return testservers.OwnMongoSet(tb, 1).URL()
	case sqliteStore:
		return filepath.Join(tb.TempDir(), "rheo.db")
	case postgresStore:
		return testservers.Postgres(tb).Database(tb)
	case mysqlStore:
		server := testservers.MySQL(tb)
		return server.DSN(server.CreateDatabase(tb))
	case redisStore:
		return testservers.OwnRedis(tb).URL()
	}
	tb.Fatalf("STORE is %q, must be file, sqlite, postgres, mysql, redis, mongo, redis-cluster or mongo-shards", kind)
	return ""
}

// address says how to reach a store. Only kind and place are required.
type address struct {
	kind, place string // see newPlace
	prefix      string
	poll        time.Duration
	usesPq      bool   // on PostgreSQL, database/sql uses lib/pq instead of pgx
	inbox       string // the SQLite file for the application's data, if the store has no transactions
}

// connection is a store together with the drivers that the application shares with it.
type connection struct {
	kind  string
	store rheo.Store
	db    *sql.DB
	pool  *pgxpool.Pool
	mongo *mongo.Database
	redis redis.UniversalClient
}

func connect(ctx context.Context, a address) (c *connection, err error) {
	c = &connection{kind: a.kind}
	switch a.kind {
	case fileStore:
		c.store = filestore.New(a.place, &filestore.Options{OpenTimeout: 10 * time.Second})
	case mongoStore:
		client, err := mongo.Connect(mongooptions.Client().ApplyURI(a.place).SetDialer(delayingDialer{}))
		if err != nil {
			return nil, err
		}
		c.mongo = client.Database("rheo")
		c.store = mongostore.New(c.mongo, &mongostore.Options{Prefix: a.prefix, PollInterval: a.poll})
	case sqliteStore:
		c.db, err = openSQLite(a.place)
		c.store = sqlitestore.New(c.db, &sqlitestore.Options{
			Prefix: a.prefix, PollInterval: a.poll, AllowDataLoss: strings.Contains(a.place, "DELETE"), // see sqliteVariants
		})
	case postgresStore:
		c.pool, err = pgxpool.New(ctx, a.place)
		if err != nil {
			return nil, err
		}
		c.store = pgstore.New(c.pool, &pgstore.Options{Prefix: a.prefix, PollInterval: a.poll})
		driver := "pgx"
		if a.usesPq {
			driver = "postgres"
		}
		c.db, err = sql.Open(driver, a.place)
	case mysqlStore:
		c.db, err = sql.Open("mysql", a.place)
		c.store = mysqlstore.New(c.db, &mysqlstore.Options{Prefix: a.prefix, PollInterval: a.poll})
	case redisStore:
		c.redis, err = newRedisClient(a.place)
		c.store = redisstore.New(c.redis, &redisstore.Options{Prefix: a.prefix, PollInterval: a.poll})
	default:
		err = fmt.Errorf("there is no store %q", a.kind)
	}
	if err == nil && a.inbox != "" && !c.hasTransactions() {
		c.db, err = openSQLite(a.inbox)
	}
	if c.db != nil {
		c.db.SetMaxIdleConns(16)
	}
	if err == nil && a.kind == mysqlStore {
		c.db.SetConnMaxIdleTime(10 * time.Second)
	}
	return c, err
}

// close returns only the store's error, because a driver also reports the connections that a test has broken.
func (c *connection) close() error {
	err := c.store.(io.Closer).Close()
	if c.db != nil {
		_ = c.db.Close()
	}
	switch c.kind {
	case postgresStore:
		c.pool.Close()
	case mongoStore:
		_ = c.mongo.Client().Disconnect(context.Background())
	case redisStore:
		_ = c.redis.Close()
	}
	return err
}

// mustConnect returns a connection that is closed when the test ends.
func mustConnect(t *testing.T, a address) *connection {
	t.Helper()
	c, err := connect(context.WithoutCancel(t.Context()), a)
	noError(t, err)
	t.Cleanup(func() { _ = c.close() }) // its server may be dead
	return c
}

// openStore also returns a function that closes the store and its connections.
func openStore(ctx context.Context, kind, place string) (s rheo.Store, closeAll func() error, err error) {
	c, err := connect(ctx, address{kind: kind, place: place})
	if err != nil {
		return nil, nil, err
	}
	return c.store, c.close, nil
}

func ensureSchema(ctx context.Context, s rheo.Store) error {
	if database, ok := s.(interface{ EnsureSchema(context.Context) error }); ok {
		return database.EnsureSchema(ctx)
	}
	return nil
}

// openSQLite takes a path, which may be followed by a question mark and one of sqliteVariants.
func openSQLite(place string) (*sql.DB, error) {
	path, options, _ := strings.Cut(place, "?")
	driver := "sqlite3"
	if strings.Contains(options, "_pragma") {
		driver = "sqlite"
	}
	return sql.Open(driver, "file:"+path+"?_txlock=immediate&"+cmp.Or(options, "_journal_mode=WAL&_synchronous=NORMAL"))
}

// newRedisClient takes a URL, or the addresses of a cluster with commas between them.
func newRedisClient(place string) (redis.UniversalClient, error) {
	if !strings.HasPrefix(place, "redis://") {
		return redis.NewClusterClient(&redis.ClusterOptions{Addrs: strings.Split(place, ",")}), nil
	}
	options, err := redis.ParseURL(place)
	if err != nil {
		return nil, err
	}
	return redis.NewClient(options), nil
}

// journaledStore writes down what a store has delivered and settled, and gives consumers short leases.
type journaledStore struct {
	rheo.Store
	journal *journal
	lease   time.Duration
}

func (s *journaledStore) Capabilities() store.Capabilities {
	c := s.Store.Capabilities()
	c.Timing.LeaseDuration = s.lease
	return c
}

func (s *journaledStore) Notify(stream string) (hints <-chan struct{}, stop func()) {
	return s.Store.(store.Notifier).Notify(stream)
}

func (s *journaledStore) SetOrdering(ctx context.Context, stream, group string, ordering rheo.Ordering) error {
	if err := s.journal.write(newEntry(reordering, group, &store.Lease{})); err != nil {
		return err
	}
	if err := s.Store.(rheo.Reorderer).SetOrdering(ctx, stream, group, ordering); err != nil {
		return err
	}
	return s.journal.write(newEntry(reordered, group, &store.Lease{}))
}

func (s *journaledStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	deliveries, report, err := s.Store.Fetch(ctx, r)
	entries := make([]entry, len(deliveries))
	for i, d := range deliveries {
		entries[i] = newEntry(leased, d.Group, &d.Lease)
		entries[i].Attempt = uint32(d.Attempt)
		entries[i].From = entries[i].Until - r.LeaseDuration.Microseconds()
	}
	return deliveries, report, errors.Join(err, s.journal.write(entries...))
}

func (s *journaledStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	entries := make([]entry, len(r.Settlements))
	for i, settlement := range r.Settlements {
		entries[i] = newEntry(settling, r.Group, &settlement.Lease)
		entries[i].Outcome = codeOf(settlement.Outcome)
	}
	if err := s.journal.write(entries...); err != nil {
		return nil, err
	}
	results, err := s.Store.Settle(ctx, r)
	settledEntries := entries[:0]
	for i, result := range results {
		if result == nil {
			entries[i].What = settled
			settledEntries = append(settledEntries, entries[i])
		}
	}
	return results, errors.Join(err, s.journal.write(settledEntries...))
}
