package jobstest_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// These tests check what the table gets from its store: the stream's ID, reconnection, settings and few connections.

// openClient returns the client of another process. With a prefix, that has another store in the same database.
func (b *testbed) openClient(prefix string) *rheo.Client {
	b.t.Helper()
	var store sqlStore
	switch b.kind {
	case "postgres":
		store = pgstore.NewSQL(b.db, &pgstore.Options{Logger: quiet, Prefix: prefix})
	case "mysql":
		store = mysqlstore.New(b.db, &mysqlstore.Options{Logger: quiet, Prefix: prefix})
	default:
		store = sqlitestore.New(b.db, &sqlitestore.Options{Logger: quiet, Prefix: prefix})
	}
	b.t.Cleanup(func() { must(b.t, store.Close()) })
	must(b.t, store.EnsureSchema(b.t.Context()))
	return rheo.New(store, &rheo.Options{Logger: quiet})
}

func (b *testbed) ensureWorkers(client *rheo.Client, name string) *rheo.Group {
	b.t.Helper()
	stream, err := client.EnsureStream(b.t.Context(), name, nil)
	must(b.t, err)
	group, err := stream.EnsureGroup(b.t.Context(), "workers", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	must(b.t, err)
	return group
}

func (b *testbed) withGroup(group *rheo.Group, options *jobs.Options) *testbed {
	b.t.Helper()
	other := *b
	var err error
	other.app, err = newApp(b.t.Context(), b.db, group, rheo.NewTransactor(b.db, b.db.BeginTx, nil), options)
	must(b.t, err)
	return &other
}

// withPool returns a testbed whose store and transactions use a new pool of database/sql.
func (b *testbed) withPool(mysqlOptions string, size int) *testbed {
	b.t.Helper()
	other := *b
	other.app = b.keep(openSQL(b.t.Context(), b.url, mysqlOptions, nil))
	other.db.SetMaxOpenConns(size)
	other.db.SetMaxIdleConns(100)
	return &other
}

func TestTwoStoresShareATable(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		other := b.withGroup(b.ensureWorkers(b.openClient("other_"), "jobs"), nil)
		nightly := rheo.Event{ID: "nightly", Type: Export.Name(), Key: "alice", Payload: rheo.JSON("args")}
		for _, q := range []*testbed{b, other} {
			q.append(nightly)
			q.drain(func(ctx context.Context, _ *rheo.Delivery, _ string) error {
				return succeedWith(fmt.Sprint(q == b))(ctx)
			})
		}
		expect(t, b.get("jobs/nightly").Result+" "+other.get("jobs/nightly").Result, "true false")
		id := other.insertNew("alice")
		b.insertNew("alice") // no twin

		_, err := b.Get(ctx, id)
		expectError(t, err, rheo.ErrNotFound, "")
		_, err = b.Cancel(ctx, id)
		expectError(t, err, rheo.ErrNotFound, "")
		queued, err := b.List(ctx, jobs.Queued, 10)
		must(t, err)
		expect(t, len(queued), 1)
		_, err = b.CancelKey(ctx, "alice")
		must(t, err)
		b.drain(b.mustNotRun)
		expect(t, b.eraseKeys("alice"), 2)
		expect(t, b.removeOld(0), 2)
		must(t, b.Stream().Delete(ctx))
		expect(t, b.count("rheo_jobs WHERE job_key = 'alice'"), 2)
		expect(t, other.listRuns(), "alice")
	})
}

// The command line may name the store's schema instead of having it in its search_path, or the other way round.
func TestAnotherSearchPathFindsTheTable(t *testing.T) {
	onDatabases(t, []string{"postgres"}, func(b *testbed) {
		b.exec("CREATE SCHEMA tenant")
		qualified := b.ensureWorkers(b.openClient("tenant.rheo_"), "jobs")
		inTenant := b.keep(openSQL(b.t.Context(), b.url+"&search_path=tenant", "", nil))
		_, _, err := inTenant.Insert(b.t.Context(), unique("secret"), 0)
		must(b.t, err)
		b.withGroup(qualified, nil).insertNew("secret") // in the table of the schema public
		expect(b.t, b.count("tenant.rheo_jobs WHERE job_key = 'secret'")+b.countSecrets(), 2)

		_, err = inTenant.Stream().EraseKeys(b.t.Context(), "secret")
		must(b.t, err)
		expect(b.t, b.count("tenant.rheo_jobs WHERE job_key = 'secret'")+b.countSecrets(), 0)
	})
}

// The name of the primary has moved to another server, and the old one stays up as a replica.
func TestInsertLeavesTheOldPrimary(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		b = b.withPool("", 0)
		statement := map[string]string{"postgres": "SET default_transaction_read_only = on", "mysql": "SET SESSION TRANSACTION READ ONLY"}[b.kind]
		conns := make([]*sql.Conn, 10)
		for i := range conns {
			var err error
			conns[i], err = b.db.Conn(ctx)
			must(t, err)
			_, err = conns[i].ExecContext(ctx, statement)
			must(t, err)
		}
		for _, conn := range conns {
			must(t, conn.Close())
		}
		_, _, err := b.Insert(ctx, unique("alice"), 0)
		expectError(t, err, rheo.ErrUnavailable, "read-only")
		b.insertNew("alice")
	})
}

func TestWorkersShareAFewConnections(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		const workers = 100
		for i := range workers {
			b.insert(Export.New("", ""), 0)
			b.append(Export.New("", ""), unique(fmt.Sprint(i)))
		}
		worker := b.withPool("", 0) // which keeps every connection that it opens
		var running sync.WaitGroup
		running.Add(3 * workers)
		worker.runWork(func(_ context.Context, d *rheo.Delivery, _ string) error {
			if d.Attempt > 1 {
				return nil
			}
			running.Done()
			running.Wait() // so that all save at once
			return errBusy
		}, &rheo.ConsumerOptions{Concurrency: 3 * workers, IgnoreOutages: true})
		b.awaitGroup("0 unfinished, 0 dead")
		if open := worker.db.Stats().OpenConnections; open > 25 {
			b.t.Errorf("%d workers have opened %d connections", 3*workers, open)
		}
	})
}

func TestSettingsDoNotBreakTheTable(t *testing.T) {
	onDatabases(t, []string{"mysql"}, func(b *testbed) {
		b.withPool("?sql_safe_updates=1&sql_select_limit=1000", 0).tryEverything()
	})
}

// The request takes its snapshot before the twin is inserted, and before it starts.
func TestDuplicateWithSnapshotIsolation(t *testing.T) {
	onDatabases(t, []string{"mysql"}, func(b *testbed) {
		options := ""
		if b.count("(SELECT 1) one WHERE version() LIKE '%MariaDB%'") == 1 {
			options = "?innodb_snapshot_isolation=ON"
		}
		for _, size := range []int{0, 1} { // with and without a second connection
			key := fmt.Sprint(size)
			a := b.withPool(options, size)
			txs := rheo.NewTransactor(a.db, a.db.BeginTx, nil)
			table, err := jobs.New(b.t.Context(), a.group, txs, nil)
			must(b.t, err)
			must(b.t, txs.Run(b.t.Context(), func(tx *sql.Tx) error {
				must(b.t, tx.QueryRowContext(b.t.Context(), "SELECT count(*) FROM rheo_jobs").Scan(new(int)))
				twin := b.insertNew(key)
				id, _, err := table.InsertTx(b.t.Context(), tx, unique(key), 0)
				expect(b.t, id, twin)
				return err
			}))
		}
	})
}

// If the request had locked its twin's row, the twin could not complete until the request had ended.
func TestDuplicateDoesNotLockItsRunningTwin(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		worker := b.openApp()
		b.run(worker, b.newHandler(worker, rheo.Policy{}), nil)
		c := b.nextCall(b.insertNew("alice"))
		must(b.t, b.inTx(b.t.Context(), func(insert insertFunc) error {
			id, _, err := insert(unique("alice"), 0)
			expect(b.t, id, c.ID)
			c.ends <- func(ctx context.Context) error { return worker.completeInTx(ctx, c.Delivery, "") }
			b.awaitJob(c.ID, "succeeded/1")
			return err
		}))
	})
}

func TestJobInsertsItsOwnSuccessor(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		txs := rheo.NewTransactor(b.db, b.db.BeginTx, nil)
		table, err := jobs.New(b.t.Context(), b.group, txs, nil)
		must(b.t, err)
		b.insertNew("alice")
		b.drain(rheo.InTx(txs, func(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, _ string) error {
			completeErr := table.CompleteTx(ctx, tx)
			first, isNew, err := table.InsertTx(ctx, tx, unique("alice"), time.Hour)
			expect(b.t, isNew, true)
			second, _, secondErr := table.InsertTx(ctx, tx, unique("alice"), time.Hour)
			expect(b.t, second, first)
			return errors.Join(completeErr, err, secondErr)
		}))
		expect(b.t, b.count("rheo_jobs WHERE status = 'queued'"), 1)
	})
}

func TestRollbackAbortsNoWaitingDuplicate(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		const waiters = 4
		b = b.withPool("", 0)
		waiting := "pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
		if b.kind == "mysql" {
			waiting = "information_schema.processlist WHERE db = database() AND id <> connection_id() AND info LIKE '%ON DUPLICATE KEY%'"
		}
		var added atomic.Int64
		var requests sync.WaitGroup
		err := b.insertInTx(b.t.Context(), unique("alice"), func() error {
			for range waiters {
				requests.Go(func() {
					expect(b.t, b.inTx(b.t.Context(), func(insert insertFunc) error {
						_, isNew, err := insert(unique("alice"), 0)
						if isNew {
							added.Add(1)
						}
						return err
					}), nil)
				})
			}
			waitFor(b.t, fmt.Sprint(waiters), func() string { return fmt.Sprint(b.count(waiting)) })
			return errBusy
		})
		expect(b.t, err, errBusy)
		requests.Wait()
		expect(b.t, added.Load(), 1)
	})
}

// Every connection of the pool is in a transaction that wants a second one.
func TestUniqueJobsOnAFullPool(t *testing.T) {
	onDatabases(t, []string{"mysql"}, func(b *testbed) {
		const size = 4
		full := b.withPool("", size)
		var requests sync.WaitGroup
		for range 3 * size {
			requests.Go(func() {
				for i := range 10 {
					expect(b.t, full.insertInTx(b.t.Context(), unique(strings.Repeat("k", i)), func() error { return nil }), nil)
				}
			})
		}
		requests.Wait()
		expect(b.t, b.count("rheo_jobs"), 10)
	})
}

func TestPlainConsumerFollowsARecreatedStream(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		must(b.t, b.Stream().Delete(b.t.Context()))
		group := b.ensureWorkers(b.Stream().Client(), "jobs")
		id := "jobs/" + b.append(Export.New("", ""))[0].ID
		ctx, cancel := context.WithCancel(b.t.Context())
		ended := make(chan error, 1)
		go func() { ended <- rheo.NewConsumer(group, b.newHandler(b.app, rheo.Policy{}), nil).Run(ctx) }()
		receive(b.t, b.calls).end(nil)
		b.awaitJob(id, "succeeded/1")
		cancel()
		must(b.t, <-ended)
	})
}
