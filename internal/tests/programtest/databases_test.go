package programtest_test

import (
	"context"
	"database/sql"
	_ "embed"
	"log/slog"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/jmoiron/sqlx"
	_ "github.com/mattn/go-sqlite3"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/inbox"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

//go:embed schema.sql
var schema string

type databaseKind string

const (
	onPgx      databaseKind = "pgx"      // PostgreSQL, with a store on a pgx pool
	onPostgres databaseKind = "postgres" // PostgreSQL, with a store on database/sql
	onMySQL    databaseKind = "mysql"
	onSQLite   databaseKind = "sqlite"
	onMongo    databaseKind = "mongo"
)

var (
	allDatabases = []databaseKind{onMongo, onPgx, onPostgres, onMySQL, onSQLite}
	sqlDatabases = []databaseKind{onPostgres, onMySQL, onSQLite}
	sqlServers   = []databaseKind{onPostgres, onMySQL}
)

func (k databaseKind) String() string { return string(k) }

// poolSize is large enough that no case has to wait for a connection, which would cause a warning.
const poolSize = 140

// database holds the connections that an application shares with Rheo.
type database struct {
	kind   databaseKind
	driver string
	dsn    string
	db     *sql.DB         // nil on MongoDB
	pool   *pgxpool.Pool   // only for onPgx
	mongo  *mongo.Database // only for onMongo
}

type schemaStore interface {
	rheo.Store
	EnsureSchema(ctx context.Context) error
	Close() error
}

// startServer returns a function that gives a case its database. On a server, all cases share one database and its
// connections, because creating those would cost more than the cases themselves.
func startServer(t *testing.T, kind databaseKind) func(*testing.T) *database {
	t.Helper()
	var shared *database
	switch kind {
	case onSQLite:
		return func(t *testing.T) *database {
			t.Helper()
			dsn := "file:" + t.TempDir() + "/shop.db?_journal_mode=WAL&_synchronous=OFF&_txlock=immediate&_busy_timeout=60000"
			return openSQL(t, kind, "sqlite3", dsn)
		}
	case onMySQL:
		server := testservers.MySQL(t)
		shared = openSQL(t, kind, "mysql", server.DSN(server.CreateDatabase(t)))
	case onMongo:
		shared = openMongo(t)
	default:
		// The shared server allows too few connections for two full pools and a listener in every case's five processes.
		server := testservers.OwnPostgres(t, "max_connections=500")
		shared = openSQL(t, kind, "pgx", server.Database(t))
	}
	return func(*testing.T) *database { return shared }
}

func openSQL(t *testing.T, kind databaseKind, driver, dsn string) *database {
	t.Helper()
	db, err := sql.Open(driver, dsn)
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	db.SetMaxOpenConns(poolSize)
	db.SetMaxIdleConns(poolSize)
	d := &database{kind: kind, driver: driver, dsn: dsn, db: db}
	if kind == onPgx {
		config, err := pgxpool.ParseConfig(dsn)
		must(t, err)
		config.MaxConns = poolSize
		d.pool, err = pgxpool.NewWithConfig(t.Context(), config)
		must(t, err)
		t.Cleanup(d.pool.Close)
	}
	for statement := range strings.SplitSeq(schema, ";") {
		_, err := db.ExecContext(t.Context(), statement)
		must(t, err)
	}
	must(t, inbox.EnsureTable(t.Context(), db))
	d.ensureSchema(t)
	return d
}

func openMongo(t *testing.T) *database {
	t.Helper()
	client, err := mongo.Connect(options.Client().ApplyURI(testservers.Mongo(t)))
	must(t, err)
	d := &database{kind: onMongo, mongo: client.Database("rheo_test_programs_" + newName())}
	t.Cleanup(func() {
		ctx := context.WithoutCancel(t.Context())
		must(t, d.mongo.Drop(ctx))
		must(t, client.Disconnect(ctx))
	})
	must(t, d.mongo.CreateCollection(t.Context(), "invoices"))
	must(t, d.mongo.CreateCollection(t.Context(), "stock"))
	d.ensureSchema(t)
	return d
}

func (d *database) ensureSchema(t *testing.T) {
	t.Helper()
	s := d.newStore()
	must(t, s.EnsureSchema(t.Context()))
	must(t, s.Close())
}

// newStore discards the store's own log, which rightly warns that the test databases don't sync to disk.
func (d *database) newStore() schemaStore {
	logger := slog.New(slog.DiscardHandler)
	switch d.kind {
	case onPgx:
		return pgstore.New(d.pool, &pgstore.Options{Logger: logger})
	case onPostgres:
		return pgstore.NewSQL(d.db, &pgstore.Options{Logger: logger})
	case onMySQL:
		return mysqlstore.New(d.db, &mysqlstore.Options{Logger: logger})
	case onSQLite:
		return sqlitestore.New(d.db, &sqlitestore.Options{Logger: logger})
	}
	return mongostore.New(d.mongo, &mongostore.Options{Logger: logger})
}

// rebind replaces a statement's question marks with the database's placeholders.
func (d *database) rebind(statement string) string {
	return sqlx.Rebind(sqlx.BindType(d.driver), statement)
}

// readInvoices returns the invoices of the orders whose IDs start with prefix.
func (d *database) readInvoices(ctx context.Context, prefix string) (invoices []order, err error) {
	if d.kind != onMongo {
		query := d.rebind("SELECT order_id, total FROM invoices WHERE order_id LIKE ?")
		err = sqlx.NewDb(d.db, d.driver).SelectContext(ctx, &invoices, query, prefix+"%")
		return invoices, err
	}
	cursor, err := d.mongo.Collection("invoices").Find(ctx, bson.M{"id": bson.Regex{Pattern: "^" + prefix}})
	if err != nil {
		return nil, err
	}
	err = cursor.All(ctx, &invoices)
	return invoices, err
}
