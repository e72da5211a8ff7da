package chaostest_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/mattn/go-sqlite3"
	"github.com/redis/go-redis/v9"
	"go.mongodb.org/mongo-driver/v2/mongo"
	mongooptions "go.mongodb.org/mongo-driver/v2/mongo/options"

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
)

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

// openStore also returns a function that closes the store and its connections.
func openStore(ctx context.Context, kind, place string) (s rheo.Store, closeAll func() error, err error) {
	return openPolling(ctx, kind, place, 0)
}

// openPolling is like openStore, with another PollInterval than the default.
func openPolling(ctx context.Context, kind, place string, poll time.Duration) (s rheo.Store, closeAll func() error, err error) {
	switch kind {
	case fileStore:
		files := filestore.New(place, &filestore.Options{OpenTimeout: 10 * time.Second})
		return files, files.Close, nil
	case mongoStore:
		client, err := mongo.Connect(mongooptions.Client().ApplyURI(place).SetDialer(delayingDialer{}))
		if err != nil {
			return nil, nil, err
		}
		m := mongostore.New(client.Database("rheo"), &mongostore.Options{PollInterval: poll})
		return m, func() error { return errors.Join(m.Close(), client.Disconnect(context.WithoutCancel(ctx))) }, nil
	case sqliteStore:
		db, err := sql.Open("sqlite3", "file:"+place+"?_journal_mode=WAL&_synchronous=NORMAL")
		lite := sqlitestore.New(db, &sqlitestore.Options{PollInterval: poll})
		return lite, func() error { return errors.Join(lite.Close(), db.Close()) }, err
	case postgresStore:
		pool, err := pgxpool.New(ctx, place)
		postgres := pgstore.New(pool, &pgstore.Options{PollInterval: poll})
		return postgres, func() error { defer pool.Close(); return postgres.Close() }, err
	case mysqlStore:
		db, err := sql.Open("mysql", place)
		if err != nil {
			return nil, nil, err
		}
		db.SetMaxIdleConns(16)
		db.SetConnMaxIdleTime(10 * time.Second)
		m := mysqlstore.New(db, &mysqlstore.Options{PollInterval: poll})
		return m, func() error { return errors.Join(m.Close(), db.Close()) }, nil
	case redisStore:
		client, err := newRedisClient(place)
		if err != nil {
			return nil, nil, err
		}
		r := redisstore.New(client, &redisstore.Options{PollInterval: poll})
		return r, func() error { return errors.Join(r.Close(), client.Close()) }, nil
	}
	return nil, nil, fmt.Errorf("there is no store %q", kind)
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
