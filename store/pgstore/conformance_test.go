package pgstore_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/casesample"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/storetest"
)

// beginPgxTx begins a transaction of pgx for the suite.
func beginPgxTx(t *testing.T, pool *pgxpool.Pool) storetest.Transaction {
	t.Helper()
	tx := begin(t, pool)
	return storetest.Transaction{
		Tx:       pgstore.PgxTx(tx),
		Commit:   func() error { return tx.Commit(t.Context()) },
		Rollback: func() error { return tx.Rollback(t.Context()) },
	}
}

// beginSQLTx begins a transaction of database/sql for the suite.
func beginSQLTx(t *testing.T, pool *pgxpool.Pool) storetest.Transaction {
	t.Helper()
	db := stdlib.OpenDBFromPool(pool)
	t.Cleanup(func() { _ = db.Close() })
	tx, err := db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	return storetest.Transaction{Tx: pgstore.SQLTx(tx), Commit: tx.Commit, Rollback: tx.Rollback}
}

// emptySchemas lends each case of the suite tables that no other case uses at the same time. Most cases take less time than it takes
// PostgreSQL to create the tables, so the next case gets them again.
type emptySchemas struct {
	pool *pgxpool.Pool
	mu   sync.Mutex
	free []string // prefixes of empty tables
}

// borrow returns the prefix of empty tables, or of tables that do not exist yet. It takes them back after the test.
func (e *emptySchemas) borrow(t *testing.T) string {
	t.Helper()
	e.mu.Lock()
	defer e.mu.Unlock()
	var prefix string
	if last := len(e.free) - 1; last >= 0 {
		prefix, e.free = e.free[last], e.free[:last]
	} else {
		prefix = newPrefix()
	}
	t.Cleanup(func() {
		if t.Failed() {
			return // it may have left anything in its tables, even a lock
		}
		e.deleteRows(t, prefix)
		e.mu.Lock()
		defer e.mu.Unlock()
		e.free = append(e.free, prefix)
	})
	return prefix
}

// deleteRows deletes the rows of all tables, those of the newest tables first because they refer to the older ones.
func (e *emptySchemas) deleteRows(t *testing.T, prefix string) {
	t.Helper()
	const statement = `DO $$ DECLARE found regclass; BEGIN
		FOR found IN SELECT oid FROM pg_class
			WHERE relkind = 'r' AND starts_with(relname, '%[1]s') AND relname <> '%[1]smigrations' ORDER BY oid DESC
		LOOP EXECUTE 'DELETE FROM ' || found; END LOOP;
	END $$`
	if _, err := e.pool.Exec(context.WithoutCancel(t.Context()), fmt.Sprintf(statement, prefix)); err != nil {
		t.Error(err)
	}
}

// backUpTables copies the rows of the tables that appends and fetches change.
func backUpTables(t *testing.T, pool *pgxpool.Pool, prefix string) (restore func()) {
	t.Helper()
	var tables []string
	for _, name := range []string{"partitions", "events", "cursors", "in_flight", "renewals", "queued", "queues"} {
		tables = append(tables, prefix+name)
	}
	copies := make([]string, len(tables))
	for i, table := range tables {
		if err := pool.QueryRow(t.Context(), "SELECT coalesce(array_agg(t), '{}')::text FROM "+table+" t").Scan(&copies[i]); err != nil {
			t.Fatal(err)
		}
	}
	return func() {
		for i, table := range tables {
			statement := fmt.Sprintf("DELETE FROM %[1]s; INSERT INTO %[1]s SELECT * FROM unnest($rows$%s$rows$::%[1]s[])", table, copies[i])
			if _, err := pool.Exec(t.Context(), statement, pgx.QueryExecModeSimpleProtocol); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// testConformance runs the suite on one database, or only these groups of its cases.
func testConformance(
	t *testing.T, pool *pgxpool.Pool, options pgstore.Options,
	beginTx func(*testing.T, *pgxpool.Pool) storetest.Transaction, groups ...string,
) {
	t.Helper()
	schemas := &emptySchemas{pool: pool}
	var prefixes sync.Map // by store, to open the same tables again
	open := func(prefix string, clock storekit.Clock) rheo.Store {
		o := options
		o.Prefix, o.Clock = prefix, clock
		s := pgstore.New(pool, &o)
		prefixes.Store(s, prefix)
		return s
	}
	join := func(_ *testing.T, s rheo.Store, clock storekit.Clock) rheo.Store {
		prefix, _ := prefixes.Load(s)
		return open(prefix.(string), clock)
	}
	sample := casesample.New(storetest.Cases(), 3)
	config := storetest.Config{
		UnlimitedWaiting: !testing.Short(),
		Scale:            tier.Pick(0.1, 0.3, 1),
		Groups:           groups,
		Open: func(t *testing.T, clock storekit.Clock) rheo.Store {
			t.Helper()
			sample.LimitCrowded(t)
			return open(schemas.borrow(t), clock)
		},
		Reopen: func(t *testing.T, s rheo.Store, clock storekit.Clock) rheo.Store {
			t.Helper()
			if err := s.(*pgstore.Store).Close(); err != nil {
				t.Fatal(err)
			}
			return join(t, s, clock)
		},
		Join: join,
		BeginTx: func(t *testing.T, _ rheo.Store) storetest.Transaction {
			t.Helper()
			return beginTx(t, pool)
		},
		BackUp: func(t *testing.T, s rheo.Store, _ storekit.Clock) func() rheo.Store {
			t.Helper()
			prefix, _ := prefixes.Load(s)
			restore := backUpTables(t, pool, prefix.(string))
			return func() rheo.Store {
				restore()
				return s
			}
		},
		Empty: func(t *testing.T, s rheo.Store) {
			t.Helper()
			prefix, _ := prefixes.Load(s)
			statement := "TRUNCATE rheo_streams, rheo_partitions, rheo_events, rheo_pending, rheo_groups, rheo_ledgers, " +
				"rheo_cursors, rheo_in_flight, rheo_renewals, rheo_queued, rheo_queues RESTART IDENTITY CASCADE"
			if _, err := pool.Exec(t.Context(), strings.ReplaceAll(statement, "rheo_", prefix.(string))); err != nil {
				t.Fatal(err)
			}
		},
		RemoveRows: func(t *testing.T, s rheo.Store, stream string, partition int, sequences []int64) {
			t.Helper()
			prefix, _ := prefixes.Load(s)
			statement := strings.ReplaceAll(`DELETE FROM rheo_events e USING rheo_streams s
				WHERE s.name = $1 AND e.stream_id = s.id AND e.partition = $2 AND e.sequence = ANY ($3)`, "rheo_", prefix.(string))
			if _, err := pool.Exec(t.Context(), statement, stream, partition, sequences); err != nil {
				t.Fatal(err)
			}
		},
	}
	if len(groups) > 0 { // the main run has tried the large cases
		config.Scale = tier.Size(0.1, 1)
	}
	storetest.Run(t, config)
	storetest.RunModel(t, config)
}

func TestConformance(t *testing.T) {
	testConformance(t, newPool(t, testservers.Postgres(t).Database(t), nil), pgstore.Options{}, beginPgxTx, tier.ServerTopics()...)
}

// With the simple protocol, pgx writes the arguments into the statement. This changes nothing in how Rheo works, so the test runs the cases
// that have special arguments. The model makes every other call.
func TestConformanceSimpleProtocol(t *testing.T) {
	tier.Ordinary(t)
	pool := newPool(t, testservers.Postgres(t).Database(t), useSimpleProtocol)
	groups := []string{"json", "query", "transactions"}
	if tier.WantsRepetitions() {
		groups = append(groups, "log", "input", "filters", "notify")
	}
	testConformance(t, pool, pgstore.Options{}, beginSQLTx, groups...)
}

// Through a pooler, each transaction can have another connection. This matters for locks, for calls that end early, and for several
// processes. The queries use the payload index, which the other tests do not have. The model makes every other call.
func TestConformanceThroughPooler(t *testing.T) {
	pool := newPool(t, testservers.PgBouncer(t, testservers.Postgres(t).Database(t)), useNoPreparedStatements)
	options := pgstore.Options{WithoutNotify: true, PayloadIndex: true}
	groups := []string{"query", "context", "notify", "sharing"}
	if tier.WantsRepetitions() {
		groups = append(groups, "append", "paging", "durability", "transactions")
	}
	testConformance(t, pool, options, beginPgxTx, groups...)
}
