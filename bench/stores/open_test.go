package stores

import (
	"context"
	"database/sql"
	"io"
	"path/filepath"
	"testing"

	_ "github.com/go-sql-driver/mysql" // the driver mysql
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	_ "modernc.org/sqlite" // the driver sqlite

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/memstore"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/redisstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// poolSize leaves connections for the consumer while every writer is using one.
const poolSize = writers + 8

// Each measurement starts its own server, so that one store's background work doesn't slow down the next store.
var stores = []struct {
	name string
	open func(*testing.B) rheo.Store
}{
	{"PostgreSQL", openPostgres},
	{"MariaDB", openMySQL},
	{"SQLite", openSQLite},
	{"MongoDB", openMongo},
	{"Redis", openRedis},
	{"Files", openFiles},
	{"Memory", func(*testing.B) rheo.Store { return memstore.New(nil) }},
}

func openPostgres(b *testing.B) rheo.Store {
	b.Helper()
	config, err := pgxpool.ParseConfig(testservers.OwnPostgres(b).Database(b))
	must(b, err)
	config.MaxConns = poolSize
	pool, err := pgxpool.NewWithConfig(b.Context(), config)
	must(b, err)
	b.Cleanup(pool.Close)
	return prepareStore(b, pgstore.New(pool, nil))
}

func openMySQL(b *testing.B) rheo.Store {
	b.Helper()
	server := testservers.OwnMySQL(b)
	db := openPool(b, "mysql", server.DSN(server.CreateDatabase(b)))
	return prepareStore(b, mysqlstore.New(db, nil))
}

func openSQLite(b *testing.B) rheo.Store {
	b.Helper()
	const settings = "?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)"
	db := openPool(b, "sqlite", filepath.Join(b.TempDir(), "bench.db")+settings)
	return prepareStore(b, sqlitestore.New(db, nil))
}

func openMongo(b *testing.B) rheo.Store {
	b.Helper()
	client, err := mongo.Connect(options.Client().ApplyURI(testservers.OwnMongoSet(b, 1).URL()).SetMaxPoolSize(poolSize))
	must(b, err)
	b.Cleanup(func() { must(b, client.Disconnect(context.WithoutCancel(b.Context()))) })
	return prepareStore(b, mongostore.New(client.Database("bench"), nil))
}

func openRedis(b *testing.B) rheo.Store {
	b.Helper()
	client := redis.NewClient(&redis.Options{Addr: testservers.OwnRedis(b).Address(), PoolSize: poolSize})
	b.Cleanup(func() { must(b, client.Close()) })
	return prepareStore(b, redisstore.New(client, nil))
}

func openFiles(b *testing.B) rheo.Store {
	b.Helper()
	return prepareStore(b, filestore.New(b.TempDir(), nil))
}

func openPool(b *testing.B, driver, dsn string) *sql.DB {
	b.Helper()
	db, err := sql.Open(driver, dsn)
	must(b, err)
	b.Cleanup(func() { must(b, db.Close()) })
	db.SetMaxOpenConns(poolSize)
	db.SetMaxIdleConns(poolSize)
	return db
}

// prepareStore creates the store's schema if it has one, and closes the store after the measurement.
func prepareStore(b *testing.B, s rheo.Store) rheo.Store {
	b.Helper()
	if closer, ok := s.(io.Closer); ok {
		b.Cleanup(func() { must(b, closer.Close()) })
	}
	if migrator, ok := s.(interface{ EnsureSchema(context.Context) error }); ok {
		must(b, migrator.EnsureSchema(b.Context()))
	}
	return s
}
