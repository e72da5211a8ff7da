package pgstore_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/profile"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/pgstore"
)

// These tests imitate the settings of managed services on a local server.

// newWebDatabase returns the URL of a database whose owner is no superuser, and gives everything new to the roles of web requests.
func newWebDatabase(t *testing.T, server *testservers.Cluster) string {
	t.Helper()
	url := server.Database(t)
	runSQL(t, url, "ALTER SCHEMA public OWNER TO shop; REVOKE CREATE ON SCHEMA public FROM PUBLIC")
	url = strings.Replace(url, "postgres@", "shop@", 1)
	for _, kind := range []string{"TABLES", "SEQUENCES", "ROUTINES"} {
		runSQL(t, url, "ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON "+kind+" TO anon, authenticated, web_anon, reports")
	}
	return url
}

// listGranted returns the objects on which one of the roles has a right.
func listGranted(t *testing.T, pool *pgxpool.Pool, roles string) string {
	t.Helper()
	return queryValue[string](t, pool, `SELECT coalesce(string_agg(DISTINCT name, ' '), '')
		FROM (SELECT relname, relacl FROM pg_class UNION ALL SELECT proname, proacl FROM pg_proc) AS o(name, acl), aclexplode(acl) a
		WHERE a.grantee::regrole::text = ANY ('{`+roles+`}')`)
}

func TestProfileDefaultPrivileges(t *testing.T) {
	t.Parallel()
	const webRoles = "anon,authenticated,web_anon"
	server := testservers.OwnPostgres(t) // other tests must not meet the roles
	runSQL(t, server.URL("postgres"), "CREATE ROLE shop LOGIN; CREATE ROLE anon; CREATE ROLE authenticated; CREATE ROLE web_anon; CREATE ROLE reports")

	t.Run("first installation", func(t *testing.T) {
		t.Parallel()
		url := newWebDatabase(t, server)
		runSQL(t, url, "CREATE TABLE rheo_of_the_shop (id int)")
		d := openDatabase(t, url, pgstore.Options{}, nil)
		if got := listGranted(t, d.pool, webRoles); got != "rheo_of_the_shop" {
			t.Errorf("the roles of web requests have rights on %q, want only the table of the shop", got)
		}
		checkContains(t, "the rights of another role", listGranted(t, d.pool, "reports"), "rheo_events")
		if defects := d.inspect(t); defects != "" {
			t.Error(defects)
		}
		profile.Run(t, d.store)
	})

	t.Run("upgrade", func(t *testing.T) {
		t.Parallel()
		url := newWebDatabase(t, server)
		applyMigrations(t, url, pgstore.Options{}, 9)
		runSQL(t, url, "GRANT ALL ON rheo_pending, rheo_ledgers TO anon")
		d := openDatabase(t, url, pgstore.Options{}, nil)
		if got := listGranted(t, d.pool, webRoles); got != "rheo_ledgers rheo_pending" {
			t.Errorf("after the upgrade, the roles of web requests have rights on %q, want only those from before", got)
		}
		runSQL(t, url, "GRANT EXECUTE ON FUNCTION rheo_append TO authenticated; GRANT SELECT ON rheo_lag TO PUBLIC; GRANT ALL ON rheo_pending_serial_seq TO anon")
		log, err := startProgram(t, url, "")
		defects, inspectErr := d.store.Inspect(t.Context())
		if err != nil || inspectErr != nil || len(defects) != 1 {
			t.Fatal(err, inspectErr, defects)
		}
		checkContains(t, "the log", log, "anon, authenticated, web_anon")
		checkContains(t, "Inspect", d.inspect(t), "problem: ")
		runSQL(t, url, defects[0].Command)
		if left := d.inspect(t) + listGranted(t, d.pool, webRoles); left != "" {
			t.Errorf("after\n%s\nthis is left: %s", defects[0].Command, left)
		}
	})
}

func connectTo(url string) pgstore.ConnectFunc {
	return func(ctx context.Context) (*pgx.Conn, error) { return pgx.Connect(ctx, url) }
}

func TestProfileTransactionPooler(t *testing.T) {
	t.Parallel()
	direct := testservers.Postgres(t).Database(t)
	pooled := testservers.PgBouncer(t, direct)
	options := pgstore.Options{ConnectListener: connectTo(direct)}
	here := openDatabase(t, pooled, options, useNoPreparedStatements)
	there := openDatabase(t, pooled, options, useNoPreparedStatements)
	here.createStream(t, "orders", 1)
	hints, stop := here.store.Notify("orders")
	defer stop()
	waitForHint(t, "the start of listening", hints)
	if _, err := there.Stream("orders").Append(t.Context(), rheo.Event{}); err != nil {
		t.Fatal(err)
	}
	waitForHint(t, "an append of another process", hints)
	profile.Run(t, here.store)

	options.WithoutNotify = true
	checkError(t, "both options", newStore(t, here.pool, options).Ping(t.Context()), rheo.ErrInvalid, "ConnectListener")
}

func TestFailingListenerIsLogged(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	url := testservers.Postgres(t).Database(t)
	var log sharedLog
	var isRepaired atomic.Bool
	d := openDatabase(t, url, pgstore.Options{Logger: log.logger(), ConnectListener: pgstore.ConnectFunc(func(ctx context.Context) (*pgx.Conn, error) {
		if !isRepaired.Load() {
			return nil, errors.New("the token has expired")
		}
		return pgx.Connect(ctx, url)
	})}, nil)
	d.createStream(t, "orders", 1)
	_, stop := d.store.Notify("orders")
	defer stop()
	await.Until(t, "the cause is logged", func() bool { return strings.Contains(log.String(), "the token has expired") })
	isRepaired.Store(true)
	await.Until(t, "the recovery is logged", func() bool { return strings.Contains(log.String(), "the listener works again") })
}

func TestProfileRotatingPasswords(t *testing.T) {
	t.Parallel()
	server := testservers.OwnPostgres(t)
	server.RequirePassword(t, "shop")
	admin := &database{url: server.Database(t)}
	admin.pool = newPool(t, admin.url, nil)
	runSQL(t, admin.url, "CREATE ROLE shop LOGIN; GRANT ALL ON SCHEMA public TO shop")
	var version atomic.Int64
	rotate := func() { runSQL(t, admin.url, fmt.Sprintf("ALTER ROLE shop PASSWORD 'p%d'", version.Add(1))) }
	rotate()
	db := stdlib.OpenDB(*admin.pool.Config().ConnConfig, stdlib.OptionBeforeConnect(func(_ context.Context, c *pgx.ConnConfig) error {
		c.User = "shop"
		c.Password = fmt.Sprint("p", version.Load())
		return nil
	}))
	defer db.Close()
	db.SetMaxOpenConns(8)
	db.SetMaxIdleConns(8)
	s := pgstore.NewSQL(db, nil)
	defer s.Close()
	if err := s.EnsureSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, stop := s.Notify("orders")
	defer stop()
	var known int32
	var pids []int32
	isBack := func() bool {
		pids = admin.listeners(t)
		return len(pids) == 1 && pids[0] != known
	}
	for range 2 {
		await.Until(t, "it listens", isBack)
		known = pids[0]
		rotate()
		runSQL(t, admin.url, fmt.Sprintf("SELECT pg_terminate_backend(%d)", known))
	}
	await.Until(t, "it listens with the last password", isBack)
	profile.Run(t, s)
}

func TestCockroachDBIsRefused(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	url := testservers.Postgres(t).Database(t)
	runSQL(t, url, "CREATE FUNCTION version() RETURNS text LANGUAGE sql AS $$ SELECT 'CockroachDB CCL v25.1.0' $$")
	pool := newPool(t, url, func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["search_path"] = "public, pg_catalog" })
	checkError(t, "EnsureSchema", newStore(t, pool, pgstore.Options{}).EnsureSchema(t.Context()), rheo.ErrUnsupported, "CockroachDB", "deferred")
}

// pinningCheck fails the test at a statement after which RDS Proxy would pin the connection.
type pinningCheck struct {
	t       *testing.T
	checked atomic.Int64
}

var pinningStatement = regexp.MustCompile(`(?i)(^|;)\s*(SET|RESET|PREPARE|DISCARD|DECLARE|LISTEN|CREATE TEMP)|(set_config|nextval|setval|advisory_lock)\(`)

var sqlComment = regexp.MustCompile(`(?m)^\s*--.*$`)

func (c *pinningCheck) check(sql string) {
	c.checked.Add(1)
	if len(sql) > 16_000 || pinningStatement.MatchString(sqlComment.ReplaceAllString(sql, "")) {
		c.t.Errorf("this statement pins:\n%s", sql)
	}
}

func (c *pinningCheck) TraceQueryStart(ctx context.Context, _ *pgx.Conn, data pgx.TraceQueryStartData) context.Context {
	c.check(data.SQL)
	return ctx
}

func (c *pinningCheck) TraceBatchStart(ctx context.Context, _ *pgx.Conn, data pgx.TraceBatchStartData) context.Context {
	for _, q := range data.Batch.QueuedQueries {
		c.check(q.SQL)
	}
	return ctx
}

func (*pinningCheck) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData)     {}
func (*pinningCheck) TraceBatchQuery(context.Context, *pgx.Conn, pgx.TraceBatchQueryData) {}
func (*pinningCheck) TraceBatchEnd(context.Context, *pgx.Conn, pgx.TraceBatchEndData)     {}

func TestProfileNoSessionState(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	url := newDatabase(t, pgstore.Options{}).url
	check := &pinningCheck{t: t}
	d := openDatabase(t, url, pgstore.Options{ConnectListener: connectTo(url)}, func(c *pgxpool.Config) { c.ConnConfig.Tracer = check })
	profile.Run(t, d.store)

	orders := d.createStream(t, "orders", 1, "g")
	for range 2 { // the second time, they are duplicates
		if _, err := orders.Append(ctx, eventsWithIDs("a", "b")...); err != nil {
			t.Fatal(err)
		}
	}
	_, appendErr := orders.Append(ctx, rheo.Event{})
	txErr := pgx.BeginFunc(ctx, d.pool, func(tx pgx.Tx) error { return orders.AppendTx(ctx, pgstore.PgxTx(tx), rheo.Event{}) })
	handler := handleInTx(d.pool, func(context.Context, pgx.Tx, *rheo.Delivery, json.RawMessage) error { return nil })
	group := rheo.New(faultstore.WithLongTimeouts(d.store), nil).Stream("orders").Group("g")
	got, err := rheo.NewConsumer(group, handler, nil).Drain(ctx)
	if err := errors.Join(appendErr, txErr, err); err != nil || got != (rheo.DrainResult{Finished: 4}) || check.checked.Load() == 0 {
		t.Errorf("%+v and %v, after %d statements", got, err, check.checked.Load())
	}

	// The setting must last until the commit, and no longer.
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(ctx)
	results, err := conn.PgConn().Exec(ctx, `SET synchronous_commit = on; BEGIN; SELECT rheo_set_local('synchronous_commit', 'off');
		SHOW synchronous_commit; COMMIT; SHOW synchronous_commit`).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	during := string(results[3].Rows[0][0])
	after := string(results[5].Rows[0][0])
	if during != "off" || after != "on" {
		t.Errorf("synchronous_commit is %s in the transaction, and %s after it", during, after)
	}
}
