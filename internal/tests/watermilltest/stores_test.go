package watermilltest_test

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/mattn/go-sqlite3"
	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/memstore"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/redisstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// both runs the suite on groups with and without order.
func both(t *testing.T, open func(t *testing.T) func(*testing.T) rheo.Store, change func(*setting)) {
	t.Helper()
	for name, s := range map[string]setting{"unordered": unordered, "ordered": ordered} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			change(&s)
			run(t, s, open(t))
		})
	}
}

// sendFewer is for the stores in a database, which take longest. The number of messages matters for the publisher and the subscriber, and
// they are the same for each store.
func sendFewer(s *setting) { s.short = true }

func TestMemory(t *testing.T) {
	t.Parallel()
	both(t, func(*testing.T) func(*testing.T) rheo.Store {
		one := memstore.New(nil)
		return func(*testing.T) rheo.Store { return one }
	}, func(s *setting) { s.short = !tier.IsLong() })
}

func TestFile(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	both(t, func(t *testing.T) func(*testing.T) rheo.Store {
		t.Helper()
		store := filestore.New(t.TempDir(), nil)
		t.Cleanup(func() {
			if err := store.Close(); err != nil {
				t.Error(err)
			}
		})
		return func(*testing.T) rheo.Store { return store }
	}, func(*setting) {})
}

func TestSQLite(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	both(t, func(t *testing.T) func(*testing.T) rheo.Store {
		t.Helper()
		db, err := sql.Open("sqlite3", "file:"+filepath.Join(t.TempDir(), "rheo.db")+"?_journal_mode=WAL&_synchronous=FULL")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := db.Close(); err != nil {
				t.Error(err)
			}
		})
		return prepareStore(t, func() closableStore { return sqlitestore.New(db, nil) })
	}, sendFewer)
}

func TestPostgres(t *testing.T) {
	t.Parallel()
	both(t, func(t *testing.T) func(*testing.T) rheo.Store {
		t.Helper()
		return onPostgres(t, testservers.Postgres(t))
	}, sendFewer)
}

func onPostgres(t *testing.T, cluster *testservers.Cluster) func(*testing.T) rheo.Store {
	t.Helper()
	config, err := pgxpool.ParseConfig(cluster.Database(t))
	if err != nil {
		t.Fatal(err)
	}
	config.MaxConns = 16
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return prepareStore(t, func() closableStore { return pgstore.New(pool, nil) })
}

func TestRedis(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	both(t, func(t *testing.T) func(*testing.T) rheo.Store {
		t.Helper()
		return onRedis(t, testservers.Redis(t))
	}, sendFewer)
}

var prefixes atomic.Int64

func onRedis(t *testing.T, server *testservers.RedisServer) func(*testing.T) rheo.Store {
	t.Helper()
	options, err := redis.ParseURL(server.URL())
	if err != nil {
		t.Fatal(err)
	}
	client := redis.NewClient(options)
	t.Cleanup(func() {
		if err := client.Close(); err != nil {
			t.Error(err)
		}
	})
	prefix := fmt.Sprintf("rheo-%d-%d", time.Now().UnixNano(), prefixes.Add(1))
	return prepareStore(t, func() closableStore {
		return redisstore.New(client, &redisstore.Options{Prefix: prefix, Logger: slog.New(slog.NewTextHandler(io.Discard, nil))})
	})
}

type closableStore interface {
	rheo.Store
	Close() error
}

// prepareStore creates the schema if the store has one. It returns a function that opens a store which is closed at the end of its test.
func prepareStore(t *testing.T, open func() closableStore) func(*testing.T) rheo.Store {
	t.Helper()
	openForTest := func(t *testing.T) rheo.Store {
		t.Helper()
		s := open()
		t.Cleanup(func() {
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		})
		return s
	}
	if s, ok := openForTest(t).(interface{ EnsureSchema(context.Context) error }); ok {
		if err := s.EnsureSchema(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	return openForTest
}
