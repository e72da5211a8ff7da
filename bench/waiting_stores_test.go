package bench

import (
	"context"
	"database/sql"
	"io"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/testservers"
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
	return waitingPlace{direct: filestore.New(b.TempDir(), nil)}
}

func placeInSQLite(b *testing.B) waitingPlace {
	b.Helper()
	db, err := Mattn.open(b.TempDir())
	closeLater(b, db, err)
	return waitingPlace{direct: sqlitestore.New(db, nil)}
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
	return placeOnServer(b, server.Address(), server.DSN(server.CreateDatabase(b)), func(dsn string) rheo.Store {
		db, err := sql.Open("mysql", dsn)
		closeLater(b, db, err)
		return mysqlstore.New(db, nil)
	})
}

func placeInRedis(b *testing.B) waitingPlace {
	b.Helper()
	server := testservers.OwnRedis(b)
	return placeOnServer(b, server.Address(), server.URL(), func(url string) rheo.Store {
		o, err := redis.ParseURL(url)
		if err != nil {
			b.Fatal(err)
		}
		client := redis.NewClient(o)
		closeLater(b, client, nil)
		return redisstore.New(client, nil)
	})
}

func placeInMongo(b *testing.B) waitingPlace {
	b.Helper()
	server := testservers.SingleMongo(b)
	return placeOnServer(b, server.Address(), server.URL(), func(url string) rheo.Store {
		client, err := mongo.Connect(options.Client().ApplyURI(url))
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = client.Disconnect(context.WithoutCancel(b.Context())) })
		return mongostore.New(client.Database("bench"), nil)
	})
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
