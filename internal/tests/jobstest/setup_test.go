package jobstest_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/lib/pq"
	_ "github.com/mattn/go-sqlite3"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

func TestTenProcessesSetUpAtOnce(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		apps := make([]*app, 10)
		for i := range apps {
			apps[i] = b.openApp()
		}
		var starts sync.WaitGroup
		for _, a := range apps {
			starts.Go(func() {
				q, err := a.openQueue(b.t.Context(), a.group, &jobs.Options{Table: "Order"})
				if err == nil {
					_, _, err = q.Insert(b.t.Context(), unique("alice"), 0)
				}
				expect(b.t, err, nil)
			})
		}
		starts.Wait()
		b.awaitGroup("1 unfinished, 0 dead")
		expect(b.t, b.count("rheo_jobs"), 0)
	})
}

func TestRoleWithoutRightToCreateTables(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		role := "app_" + strings.ToLower(rand.Text()[:8])
		var options jobs.Options
		if isPostgres(b.url) {
			b.exec("CREATE SCHEMA work; CREATE ROLE " + role + "; GRANT USAGE ON SCHEMA work TO " + role +
				"; GRANT ALL ON ALL TABLES IN SCHEMA public TO " + role + "; GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO " + role +
				"; GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO " + role +
				"; ALTER DEFAULT PRIVILEGES IN SCHEMA work GRANT SELECT, INSERT, UPDATE, DELETE ON TABLES TO " + role)
			options.Table = "work.jobs"
		} else {
			_, database, _ := strings.Cut(b.url, ")/")
			for _, host := range []string{"'localhost'", "'%'"} {
				b.exec("CREATE USER " + role + "@" + host)
				b.exec("GRANT SELECT, INSERT, UPDATE, DELETE ON " + database + ".* TO " + role + "@" + host)
			}
			options.Table = database + ".jobs"
		}
		db, err := openDB(b.urlWithRole(role), "")
		must(t, err)
		t.Cleanup(func() { must(t, db.Close()) })
		txs := rheo.NewTransactor(db, db.BeginTx, nil)
		store := newStore(b.url, db)
		t.Cleanup(func() { must(t, store.Close()) })
		group := rheo.New(store, &rheo.Options{Logger: quiet}).Stream("jobs").Group("workers")

		_, err = jobs.New(ctx, group, txs, &options)
		expectError(t, err, rheo.ErrRefused, "jobs.Schema")
		b.migrate(&options)
		b.app, err = newApp(ctx, db, group, txs, &options)
		must(t, err)
		b.tryEverything()
	})
}

func (b *testbed) urlWithRole(role string) string {
	switch {
	case !isPostgres(b.url):
		return strings.Replace(b.url, "root@", role+"@", 1)
	case strings.Contains(b.url, "?"):
		return b.url + "&role=" + role
	}
	return b.url + "?role=" + role
}

// migrate runs the schema as a migration tool would.
func (b *testbed) migrate(options *jobs.Options) {
	b.t.Helper()
	script, err := jobs.Schema(b.kind, options)
	must(b.t, err)
	b.execScript(script)
}

// tryEverything runs nearly all of the table's statements.
func (b *testbed) tryEverything() {
	t := b.t
	t.Helper()
	ctx := t.Context()
	id := b.insertNew("alice")
	b.expectKeyTaken("alice", id)
	b.insertNew("bob")
	_, err := b.CancelKey(ctx, "bob")
	must(t, err)
	b.append(unique("carol"))
	stop := b.runWork(func(ctx context.Context, d *rheo.Delivery, args string) error {
		if d.Attempt == 1 {
			return errBusy
		}
		jobs.SetResult(ctx, "done")
		return b.completeInTx(ctx, d, args)
	}, nil)
	b.awaitGroup("0 unfinished, 0 dead")
	stop()
	job := b.awaitJob(id, "succeeded/2")
	expect(t, job.Result+", "+job.Error, "done, "+errBusy.Error())
	list, err := b.List(ctx, jobs.Succeeded, 10)
	must(t, err)
	expect(t, len(list), 2)
	erased, err := b.EraseKeys(ctx, "alice")
	must(t, err)
	expect(t, erased, 1)
	removed, err := b.RemoveOld(ctx, 0)
	must(t, err)
	expect(t, removed, 3)
}

func TestPoolOfOneConnection(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		db, err := openDB(b.url, "")
		must(b.t, err)
		db.SetMaxOpenConns(1)
		txs := rheo.NewTransactor(db, db.BeginTx, nil)
		if isSQLite(b.url) {
			txs = sqlitestore.NewTransactor(db)
		}
		b.app = b.keep(startApp(b.t.Context(), db, newStore(b.url, db), txs, nil, func() {}))
		b.tryEverything()
	})
}

func TestOtherDrivers(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		var db *sql.DB
		var err error
		switch b.kind {
		case "postgres":
			db, err = sql.Open("postgres", b.url)
		case "mysql":
			db, err = sql.Open("mysql", b.url+"?charset=latin1&loc=Asia%2FTokyo")
		default:
			db, err = sql.Open("sqlite3", b.url+"?_txlock=immediate&_busy_timeout=60000")
		}
		must(b.t, err)
		b.t.Cleanup(func() { must(b.t, db.Close()) })
		group := b.group
		if isSQLite(b.url) { // two SQLite libraries in one process must not share a file
			b.close()
			store := newStore(b.url, db)
			b.t.Cleanup(func() { must(b.t, store.Close()) })
			group, err = ensureGroup(b.t.Context(), store, nil)
			must(b.t, err)
		}
		b.app, err = newApp(b.t.Context(), db, group, rheo.NewTransactor(db, db.BeginTx, nil), &jobs.Options{Table: "work"})
		must(b.t, err)
		b.migrate(&jobs.Options{Table: "work"}) // a migration that comes after New does no harm
		b.tryEverything()
	})
}

func TestSetUpMistakes(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		_, err := b.openQueue(ctx, rheotest.New(t, "jobs").Stream("jobs").Group("workers"), nil)
		expectError(t, err, rheo.ErrUnsupported, "pgstore, mysqlstore or sqlitestore")
		_, err = jobs.New[*sql.Tx](ctx, b.group, nil, nil)
		expectError(t, err, rheo.ErrInvalid, "nil")
		_, err = b.openQueue(ctx, b.group.Stream().Client().Stream("missing").Group("workers"), nil)
		expectError(t, err, rheo.ErrNotFound, "missing")
		_, err = b.openQueue(ctx, b.group, &jobs.Options{Table: "my jobs"})
		expectError(t, err, rheo.ErrInvalid, "letters, digits")
		b.exec("CREATE TABLE jobs (id integer)")
		_, err = b.openQueue(ctx, b.group, &jobs.Options{Table: "jobs"})
		expectError(t, err, rheo.ErrRefused, "other columns")
		_, err = jobs.Schema("oracle", nil)
		expectError(t, err, rheo.ErrInvalid, `"mysql"`)
		expectError(t, b.Run(ctx, nil, nil), rheo.ErrInvalid, "handler")
	})
}

func TestTwoQueuesRunTogether(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		other := b.newQueue("other", "workers", nil, nil, nil)
		ids := []string{b.insertNew("alice"), other.insertNew("alice")} // a twin is in the same queue
		ctx, stop := context.WithCancel(b.t.Context())
		ended := make(chan error)
		go func() {
			ended <- rheo.RunAll(ctx,
				b.NewConsumer(rheo.Route(b.handle(Export, succeed, rheo.Policy{})), nil),
				other.NewConsumer(rheo.Route(other.handle(Export, succeed, rheo.Policy{})), nil))
		}()
		expect(b.t, b.awaitJob(ids[0], "succeeded/1").Stream, "jobs")
		expect(b.t, other.awaitJob(ids[1], "succeeded/1").Stream, "other")
		stop()
		must(b.t, <-ended)
	})
}

// schemaRace calls a function before a process takes its turn to create the job table.
type schemaRace struct {
	statementLog
	do func()
}

func (s *schemaRace) TraceQueryStart(ctx context.Context, conn *pgx.Conn, data pgx.TraceQueryStartData) context.Context {
	s.watch(data.SQL)
	return s.statementLog.TraceQueryStart(ctx, conn, data)
}

func (s *schemaRace) TraceBatchStart(ctx context.Context, _ *pgx.Conn, data pgx.TraceBatchStartData) context.Context {
	for _, query := range data.Batch.QueuedQueries {
		s.watch(query.SQL)
	}
	return ctx
}

func (s *schemaRace) watch(statement string) {
	if strings.Contains(statement, "8243950659837321843") {
		s.do()
	}
}

// Altering the table again would lock it against the first process's transactions, and could deadlock with them.
func TestSecondProcessLeavesTheNewTableAlone(t *testing.T) {
	onDatabases(t, []string{"postgres"}, func(b *testbed) {
		ctx := b.t.Context()
		b.exec("DROP TABLE rheo_jobs")
		config, err := pgxpool.ParseConfig(b.url)
		must(b.t, err)
		race := &schemaRace{do: sync.OnceFunc(func() { b.openApp() })}
		config.ConnConfig.Tracer = race
		b.keep(openPgx(ctx, config, nil))
		expect(b.t, race.count(`pg_advisory_xact_lock\(8243950659837321843`), 1)
		expect(b.t, race.count(`TABLE (IF NOT EXISTS )?"rheo_jobs"`), 0)
	})
}
