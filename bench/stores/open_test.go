package stores

import (
	"context"
	"database/sql"
	"io"
	"path/filepath"
	"testing"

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

// poolSize leaves connections for the consumer while every writer and handler is using one.
const poolSize = writers + 16

// database is an open store. shop is nil if the store can't share the application's transactions.
type database struct {
	store rheo.Store
	shop  shop
}

// Each measurement starts its own server, so that one store's background work doesn't slow down the next store.
var stores = []struct {
	name            string
	open            func(*testing.B) database
	hasTransactions bool
}{
	{"PostgreSQL", openPostgres, true},
	{"MariaDB", openMySQL, true},
	{"SQLite", openSQLite, true},
	{"MongoDB", openMongo, true},
	{"Redis", openRedis, false},
	{"Files", openFiles, false},
	{"Memory", func(*testing.B) database { return database{store: memstore.New(nil)} }, false},
}

func openPostgres(b *testing.B) database {
	b.Helper()
	config, err := pgxpool.ParseConfig(testservers.OwnPostgres(b).Database(b))
	must(b, err)
	config.MaxConns = poolSize
	pool, err := pgxpool.NewWithConfig(b.Context(), config)
	must(b, err)
	b.Cleanup(pool.Close)
	return database{prepareStore(b, pgstore.New(pool, nil)), newPgxShop(b, pool)}
}

func openMySQL(b *testing.B) database {
	b.Helper()
	server := testservers.OwnMySQL(b)
	db := openPool(b, "mysql", server.DSN(server.CreateDatabase(b)))
	txs := rheo.NewTransactor(db, db.BeginTx, nil)
	return database{prepareStore(b, mysqlstore.New(db, nil)), newSQLShop(b, db, txs, mysqlDialect)}
}

func openSQLite(b *testing.B) database {
	b.Helper()
	const settings = "?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)"
	db := openPool(b, "sqlite", filepath.Join(b.TempDir(), "bench.db")+settings)
	txs := sqlitestore.NewTransactor(db)
	return database{prepareStore(b, sqlitestore.New(db, nil)), newSQLShop(b, db, txs, sqliteDialect)}
}

func openMongo(b *testing.B) database {
	b.Helper()
	client, err := mongo.Connect(options.Client().ApplyURI(testservers.OwnMongoSet(b, 1).URL()).SetMaxPoolSize(poolSize))
	must(b, err)
	b.Cleanup(func() { must(b, client.Disconnect(context.WithoutCancel(b.Context()))) })
	db := client.Database("bench")
	return database{prepareStore(b, mongostore.New(db, nil)), newMongoShop(b, db)}
}

func openRedis(b *testing.B) database {
	b.Helper()
	client := redis.NewClient(&redis.Options{Addr: testservers.OwnRedis(b).Address(), PoolSize: poolSize})
	b.Cleanup(func() { must(b, client.Close()) })
	return database{store: prepareStore(b, redisstore.New(client, nil))}
}

func openFiles(b *testing.B) database {
	b.Helper()
	return database{store: prepareStore(b, filestore.New(b.TempDir(), nil))}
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
