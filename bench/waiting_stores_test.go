package bench

import (
	"cmp"
	"context"
	"database/sql"
	"io"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/redisstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// waitingPlace is an empty database. If it has a server, a second store reaches that through a proxy, which counts round trips.
type waitingPlace struct {
	direct, proxied rheo.Store
	proxy           *testservers.Proxy
	wal             func() int64
	countBytes      sizer
	// closeConns is set if connections keep the buffers of their largest append, which are not the memory of a consumer.
	closeConns func()
}

var waitingStores = []struct {
	name  string
	start func(b *testing.B) waitingPlace
}{
	{"file", placeInFiles}, {"sqlite", placeInSQLite}, {"postgres", placeInPostgres}, {"mysql", placeInMySQL}, {"redis", placeInRedis}, {"mongo", placeInMongo},
}

func placeInFiles(b *testing.B) waitingPlace {
	b.Helper()
	dir := b.TempDir()
	return waitingPlace{direct: filestore.New(dir, nil), countBytes: sizeOfFiles(dir)}
}

func placeInSQLite(b *testing.B) waitingPlace {
	b.Helper()
	db, err := Mattn.open(b.TempDir())
	closeLater(b, db, err)
	return waitingPlace{direct: sqlitestore.New(db, nil), countBytes: func(ctx context.Context) (n int64, err error) {
		err = db.QueryRowContext(ctx, "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size").Scan(&n)
		return n, err
	}}
}

func placeInPostgres(b *testing.B) waitingPlace {
	b.Helper()
	server := testservers.OwnPostgres(b)
	url := server.Database(b)
	var pools []*pgxpool.Pool
	place := placeOnServer(b, server.Address(), url, func(url string) rheo.Store {
		pool, err := pgxpool.New(b.Context(), url)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(pool.Close)
		pools = append(pools, pool)
		return pgstore.New(pool, nil)
	})
	place.countBytes = func(ctx context.Context) (n int64, err error) {
		err = pools[0].QueryRow(ctx, "SELECT pg_database_size(current_database())").Scan(&n)
		return n, err
	}
	place.closeConns = pools[0].Reset
	place.wal = func() (at int64) {
		if err := pools[0].QueryRow(b.Context(), "SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint").Scan(&at); err != nil {
			b.Fatal(err)
		}
		return at
	}
	return place
}

func placeInMySQL(b *testing.B) waitingPlace {
	b.Helper()
	server := testservers.OwnMySQL(b)
	var db *sql.DB
	place := placeOnServer(b, server.Address(), server.DSN(server.CreateDatabase(b)), func(dsn string) rheo.Store {
		var err error
		db, err = sql.Open("mysql", dsn)
		closeLater(b, db, err)
		return mysqlstore.New(db, nil)
	})
	place.countBytes = func(ctx context.Context) (n int64, err error) {
		if _, err = db.ExecContext(ctx, "ANALYZE TABLE rheo_events"); err == nil {
			err = db.QueryRowContext(ctx, "SELECT SUM(data_length + index_length) FROM information_schema.tables WHERE table_schema = DATABASE()").Scan(&n)
		}
		return n, err
	}
	return place
}

func placeInRedis(b *testing.B) waitingPlace {
	b.Helper()
	server := testservers.OwnRedis(b)
	var client *redis.Client
	place := placeOnServer(b, server.Address(), server.URL(), func(url string) rheo.Store {
		o, err := redis.ParseURL(url)
		if err != nil {
			b.Fatal(err)
		}
		client = redis.NewClient(o)
		closeLater(b, client, nil)
		return redisstore.New(client, nil)
	})
	place.countBytes = func(ctx context.Context) (int64, error) {
		info := client.InfoMap(ctx, "memory")
		n, err := strconv.ParseInt(info.Item("Memory", "used_memory"), 10, 64)
		return n, cmp.Or(info.Err(), err)
	}
	return place
}

func placeInMongo(b *testing.B) waitingPlace {
	b.Helper()
	server := testservers.SingleMongo(b)
	var db *mongo.Database
	place := placeOnServer(b, server.Address(), server.URL(), func(url string) rheo.Store {
		client, err := mongo.Connect(options.Client().ApplyURI(url))
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = client.Disconnect(context.WithoutCancel(b.Context())) })
		db = client.Database("bench")
		return mongostore.New(db, nil)
	})
	place.countBytes = func(ctx context.Context) (int64, error) {
		var stats struct {
			Data float64 `bson:"dataSize"`
		}
		err := db.RunCommand(ctx, bson.D{{Key: "dbStats", Value: 1}}).Decode(&stats)
		return int64(stats.Data), err
	}
	return place
}

func placeOnServer(b *testing.B, address, url string, open func(url string) rheo.Store) waitingPlace {
	b.Helper()
	proxy := testservers.NewProxy(b, address)
	return waitingPlace{direct: open(url), proxied: open(strings.Replace(url, address, proxy.Address(), 1)), proxy: proxy}
}

func closeLater(b *testing.B, c io.Closer, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = c.Close() })
}
