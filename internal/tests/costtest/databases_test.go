package costtest

import (
	"context"
	"crypto/rand"
	"database/sql"
	_ "embed"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/mattn/go-sqlite3"
	"github.com/redis/go-redis/v9"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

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

// database is an empty store, and the means to count its work.
type database struct {
	store rheo.Store
	url   string             // for the command line; empty if that cannot reach the store
	proxy *testservers.Proxy // nil if the store has no server
	// join opens the store again, as another process. It is nil if no test needs that.
	join func() rheo.Store
	// countRows returns how many rows the server has read so far.
	countRows func() int64
	// extraRows is by how many more rows than on other stores a cost may grow.
	extraRows int64
	// analyze updates the statistics of the server, so that it does not change its plans in the middle of a measurement.
	analyze func()
	// insertOrders is a quicker shop.appendOrders. It is nil if there is none.
	insertOrders func(from, to int)
	// inTx runs a transaction. It is nil if the store has none.
	inTx func(ctx context.Context, run func(rheo.Tx) error) error
	// openJobs returns a group's job table. It is nil if the store can't have one.
	openJobs func(*rheo.Group) jobTable
}

// databases has the stores by their name in docs/costs.md, in lower case.
var databases = map[string]func(*testing.T, *clock) database{
	"memory":     openMemory,
	"files":      openFiles,
	"sqlite":     openSQLite,
	"postgresql": openPostgres,
	"mysql":      openMySQL,
	"redis":      openRedis,
	"mongodb":    openMongo,
}

func openDatabase(t *testing.T, name string, c *clock) database {
	t.Helper()
	d := databases[name](t, c)
	if d.countRows == nil {
		d.countRows = func() int64 { return 0 }
	}
	if d.analyze == nil {
		d.analyze = func() {}
	}
	return d
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func closeAtEnd(t *testing.T, c interface{ Close() error }) {
	t.Helper()
	t.Cleanup(func() { check(t, c.Close()) })
}

func openMemory(_ *testing.T, c *clock) database {
	return database{store: memstore.New(&memstore.Options{Clock: c})}
}

func openFiles(t *testing.T, c *clock) database {
	t.Helper()
	dir, err := os.MkdirTemp("", "costs") //nolint:usetesting // the path of the socket must be short
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
	s := filestore.New(dir, &filestore.Options{Clock: c})
	closeAtEnd(t, s)
	return database{store: s, url: "file:" + dir}
}

// openSQLite leaves SQLite a cache of one page, so that it reads each page that it looks at from its file.
func openSQLite(t *testing.T, c *clock) database {
	t.Helper()
	file := filepath.Join(t.TempDir(), "rheo.db")
	db, err := sql.Open("sqlite3", "file:"+file+"?_journal_mode=WAL&_synchronous=NORMAL&_cache_size=1")
	check(t, err)
	closeAtEnd(t, db)
	s := sqlitestore.New(db, &sqlitestore.Options{Clock: c})
	closeAtEnd(t, s)
	check(t, s.EnsureSchema(t.Context()))
	return database{
		store: s, url: "sqlite:" + file,
		inTx:     runSQLTx(db, func(tx *sql.Tx) rheo.Tx { return sqlitestore.SQLTx(tx) }),
		openJobs: openJobsWith(t, rheo.NewTransactor(db, db.BeginTx, nil)),
	}
}

var bytesRead = regexp.MustCompile(`rchar: (\d+)`)

// countBytesRead returns how much this process has read, with the commands that have ended. It returns 0 on other systems than Linux.
func countBytesRead() int64 {
	text, _ := os.ReadFile("/proc/self/io")
	match := bytesRead.FindSubmatch(text)
	if match == nil {
		return 0
	}
	n, _ := strconv.ParseInt(string(match[1]), 10, 64)
	return n
}

func runSQLTx(db *sql.DB, wrap func(*sql.Tx) rheo.Tx) func(context.Context, func(rheo.Tx) error) error {
	return func(ctx context.Context, run func(rheo.Tx) error) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }()
		if err := run(wrap(tx)); err != nil {
			return err
		}
		return tx.Commit()
	}
}

// startPostgres starts a server without autovacuum. While that analyzes any table, even a catalog, its snapshot keeps old
// row versions alive, and they would count towards the cost of a call.
func startPostgres(t *testing.T) *testservers.Cluster {
	t.Helper()
	return testservers.OwnPostgres(t, "autovacuum=off")
}

func openPostgres(t *testing.T, c *clock) database {
	t.Helper()
	ctx := t.Context()
	server := startPostgres(t)
	direct := server.Database(t)
	admin, err := pgx.Connect(ctx, direct)
	check(t, err)
	t.Cleanup(func() { check(t, admin.Close(context.WithoutCancel(ctx))) })
	if *sizesFlag == "" { // PostgreSQL rightly reads a table of a few pages as a whole. This makes it plan as for large ones.
		for _, setting := range []string{"enable_seqscan", "enable_hashjoin", "enable_mergejoin", "jit"} {
			check(t, errorOf(admin.Exec(ctx, fmt.Sprintf("ALTER DATABASE %s SET %s = off", admin.Config().Database, setting))))
		}
	}
	proxy := testservers.NewProxy(t, server.Address())
	address := proxy.URL(t, direct)
	config, err := pgxpool.ParseConfig(address)
	check(t, err)
	config.ConnConfig.RuntimeParams["application_name"] = "service"
	config.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return false }
	pool, err := pgxpool.NewWithConfig(ctx, config)
	check(t, err)
	t.Cleanup(pool.Close)
	s := pgstore.New(pool, &pgstore.Options{Clock: c})
	closeAtEnd(t, s)
	check(t, s.EnsureSchema(ctx))
	return database{
		store: s, url: address, proxy: proxy,
		countRows: func() int64 { return countPostgresRows(t, admin, pool) },
		analyze:   func() { analyzePostgres(t, admin) },
		insertOrders: func(from, to int) {
			check(t, errorOf(admin.Exec(ctx, insertOrders, from, to, opening)))
		},
		inTx: func(ctx context.Context, run func(rheo.Tx) error) error {
			return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error { return run(pgstore.PgxTx(tx)) })
		},
		openJobs: openJobsWith(t, pgstore.NewTransactor(pool)),
	}
}

//go:embed insert_orders.sql
var insertOrders string

func analyzePostgres(t *testing.T, admin *pgx.Conn) {
	t.Helper()
	rows, _ := admin.Query(t.Context(), "SELECT relname::text FROM pg_stat_user_tables") // CollectRows returns the error
	tables, err := pgx.CollectRows(rows, pgx.RowTo[string])
	check(t, err)
	for _, table := range tables {
		check(t, errorOf(admin.Exec(t.Context(), "VACUUM ANALYZE "+table)))
	}
}

// countPostgresRows first makes all connections report what they have read. Those of a command do so when they end.
func countPostgresRows(t *testing.T, admin *pgx.Conn, pool *pgxpool.Pool) (rows int64) {
	t.Helper()
	ctx := t.Context()
	conns := pool.AcquireAllIdle(ctx)
	for len(conns) < int(pool.Stat().TotalConns()) { // the store uses one in the background
		runtime.Gosched()
		conns = append(conns, pool.AcquireAllIdle(ctx)...)
	}
	for _, conn := range conns {
		_, err := conn.Exec(ctx, "SELECT pg_stat_force_next_flush()")
		conn.Release()
		check(t, err)
	}
	for hasCommand := true; hasCommand; {
		check(t, admin.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database()
			AND backend_type = 'client backend' AND pid <> pg_backend_pid() AND application_name <> 'service')`).Scan(&hasCommand))
	}
	check(t, admin.QueryRow(ctx, `SELECT sum(pg_stat_get_tuples_returned(oid))::bigint FROM pg_class
		WHERE relnamespace = current_schema()::regnamespace`).Scan(&rows))
	return rows
}

func openMySQL(t *testing.T, c *clock) database {
	t.Helper()
	server := testservers.MySQL(t)
	name := server.CreateDatabase(t)
	proxy := testservers.NewProxy(t, server.Address())
	db, err := sql.Open("mysql", strings.Replace(server.DSN(name), server.Address(), proxy.Address(), 1))
	check(t, err)
	closeAtEnd(t, db)
	db.SetMaxIdleConns(16)
	admin, err := sql.Open("mysql", server.DSN(name))
	check(t, err)
	closeAtEnd(t, admin)
	open := func() *mysqlstore.Store {
		s := mysqlstore.New(db, &mysqlstore.Options{Clock: c})
		closeAtEnd(t, s)
		return s
	}
	s := open()
	join := func() rheo.Store { return open() }
	check(t, s.EnsureSchema(t.Context()))
	return database{
		store: s, join: join, url: proxy.URL(t, server.URL(name)), proxy: proxy,
		countRows: func() int64 { return countMySQLRows(t, admin) },
		analyze:   func() { analyzeMySQL(t, admin) },
		inTx:      runSQLTx(db, func(tx *sql.Tx) rheo.Tx { return mysqlstore.SQLTx(tx) }),
		openJobs:  openJobsWith(t, rheo.NewTransactor(db, db.BeginTx, nil)),
	}
}

func analyzeMySQL(t *testing.T, admin *sql.DB) {
	t.Helper()
	var tables string
	check(t, admin.QueryRow("SELECT GROUP_CONCAT(table_name) FROM information_schema.tables WHERE table_schema = DATABASE() AND engine = 'InnoDB'").Scan(&tables))
	check(t, errorOf(admin.Exec("ANALYZE TABLE "+tables)))
}

func countMySQLRows(t *testing.T, admin *sql.DB) (total int64) {
	t.Helper()
	rows, err := admin.QueryContext(t.Context(), "SHOW GLOBAL STATUS LIKE 'Handler_read%'")
	check(t, err)
	defer rows.Close()
	for rows.Next() {
		var name string
		var n int64
		check(t, rows.Scan(&name, &n))
		total += n
	}
	check(t, rows.Err())
	return total
}

var commandsProcessed = regexp.MustCompile(`total_commands_processed:(\d+)`)

// openRedis counts commands as rows, also those of scripts.
func openRedis(t *testing.T, c *clock) database {
	t.Helper()
	server := testservers.OwnRedis(t)
	proxy := testservers.NewProxy(t, server.Address())
	const patience = 2 * time.Minute // a busy machine needs long for large events, and a repeated request would count twice
	client := redis.NewClient(&redis.Options{Addr: proxy.Address(), ReadTimeout: patience, WriteTimeout: patience})
	closeAtEnd(t, client)
	admin := redis.NewClient(&redis.Options{Addr: server.Address(), ReadTimeout: patience})
	closeAtEnd(t, admin)
	open := func() *redisstore.Store {
		s := redisstore.New(client, &redisstore.Options{Clock: c})
		closeAtEnd(t, s)
		return s
	}
	s := open()
	join := func() rheo.Store { return open() }
	return database{store: s, join: join, url: "redis://" + proxy.Address(), proxy: proxy, countRows: func() int64 {
		info, err := admin.Info(t.Context(), "stats").Result()
		check(t, err)
		n, err := strconv.ParseInt(commandsProcessed.FindStringSubmatch(info)[1], 10, 64)
		check(t, err)
		return n
	}}
}

func openMongo(t *testing.T, c *clock) database {
	t.Helper()
	server, err := url.Parse(testservers.Mongo(t))
	check(t, err)
	connect := func(address string) *mongo.Client {
		client, err := mongo.Connect(options.Client().ApplyURI("mongodb://" + address + "/?directConnection=true"))
		check(t, err)
		t.Cleanup(func() { check(t, client.Disconnect(context.WithoutCancel(t.Context()))) })
		return client
	}
	proxy := testservers.NewProxy(t, server.Host)
	client := connect(proxy.Address())
	admin := connect(server.Host)
	name := "costs" + rand.Text()
	open := func() *mongostore.Store {
		s := mongostore.New(client.Database(name), &mongostore.Options{Clock: c})
		closeAtEnd(t, s)
		return s
	}
	s := open()
	join := func() rheo.Store { return open() }
	check(t, s.EnsureSchema(t.Context()))
	return database{
		store: s, join: join, url: "mongodb://" + proxy.Address() + "/" + name + "?directConnection=true", proxy: proxy,
		countRows: func() int64 { return countMongoRows(t, admin) },
		extraRows: 600, // a read also passes the index entries of the next appends, and the test itself makes more and more of them
		inTx: func(ctx context.Context, run func(rheo.Tx) error) error {
			session, err := client.StartSession()
			if err != nil {
				return err
			}
			defer session.EndSession(ctx)
			_, err = session.WithTransaction(ctx, func(context.Context) (any, error) { return nil, run(mongostore.SessionTx(session)) })
			return err
		},
	}
}

// countMongoRows counts documents and entries of indexes.
func countMongoRows(t *testing.T, admin *mongo.Client) int64 {
	t.Helper()
	command := bson.D{{Key: "serverStatus", Value: 1}, {Key: "wiredTiger", Value: 0}, {Key: "tcmalloc", Value: 0}}
	status, err := admin.Database("admin").RunCommand(t.Context(), command).Raw()
	check(t, err)
	return status.Lookup("metrics", "queryExecutor", "scanned").AsInt64() + status.Lookup("metrics", "queryExecutor", "scannedObjects").AsInt64()
}
