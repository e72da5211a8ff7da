package sqlitetest_test

import (
	"database/sql"
	"strings"
	"sync"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/casesample"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/sqlitestore"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/storetest"
)

// TestConformance runs the suite with each driver and with each journal mode.
func TestConformance(t *testing.T) {
	t.Parallel()
	for _, s := range []setting{mattnWAL, moderncDel} {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			config := conformance(s)
			if s == moderncDel { // the faster driver tries the large cases
				tier.Ordinary(t)
				tier.NoRace(t)
				config.Scale = tier.Size(0.1, 1)
				config.UnlimitedWaiting = tier.IsLong()
				// These depend on the driver or the journal mode.
				config.Groups = tier.Size([]string{"log", "json", "restore", "missing", "context", "notify", "durability", "sharing", "transactions"}, nil)
			}
			storetest.Run(t, config)
			storetest.RunModel(t, config)
		})
	}
}

// database is the database that a store uses.
type database struct {
	path string
	pool *sql.DB
}

// conformance keeps the database of each store, to open another store on it.
func conformance(s setting) storetest.Config {
	var databases sync.Map // rheo.Store → database
	open := func(t *testing.T, d database, clock storekit.Clock) rheo.Store {
		t.Helper()
		store := sqlitestore.New(d.pool, &sqlitestore.Options{Clock: clock, AllowDataLoss: s.journal != "WAL"})
		databases.Store(store, d)
		return store
	}
	databaseOf := func(store rheo.Store) database {
		d, _ := databases.Load(store)
		return d.(database)
	}
	sample := casesample.New(storetest.Cases(), 2)
	return storetest.Config{
		UnlimitedWaiting: !testing.Short(),
		Groups:           tier.Topics(),
		Scale:            tier.Size(0.1, 1),
		Open: func(t *testing.T, clock storekit.Clock) rheo.Store {
			t.Helper()
			sample.LimitLedger(t)
			path := newPath(t)
			return open(t, database{path, s.open(t, path)}, clock)
		},
		Reopen: func(t *testing.T, store rheo.Store, clock storekit.Clock) rheo.Store {
			t.Helper()
			if err := store.(*sqlitestore.Store).Close(); err != nil {
				t.Fatal(err)
			}
			return open(t, databaseOf(store), clock)
		},
		Join: func(t *testing.T, store rheo.Store, clock storekit.Clock) rheo.Store {
			t.Helper()
			path := databaseOf(store).path
			return open(t, database{path, s.open(t, path)}, clock)
		},
		BeginTx: func(t *testing.T, store rheo.Store) storetest.Transaction {
			t.Helper()
			tx, err := databaseOf(store).pool.BeginTx(t.Context(), nil)
			if err != nil {
				t.Fatal(err)
			}
			return storetest.Transaction{Tx: sqlitestore.SQLTx(tx), Commit: tx.Commit, Rollback: tx.Rollback}
		},
		BackUp: func(t *testing.T, store rheo.Store, _ storekit.Clock) func() rheo.Store {
			t.Helper()
			forEachTable := func(statement string) {
				for _, table := range []string{"rheo_partitions", "rheo_events", "rheo_ledgers", "rheo_waiting"} {
					if _, err := databaseOf(store).pool.ExecContext(t.Context(), strings.ReplaceAll(statement, "TABLE_", table)); err != nil {
						t.Fatal(err)
					}
				}
			}
			forEachTable("CREATE TABLE copy_TABLE_ AS SELECT * FROM TABLE_")
			return func() rheo.Store {
				forEachTable("DELETE FROM TABLE_; INSERT INTO TABLE_ SELECT * FROM copy_TABLE_; DROP TABLE copy_TABLE_")
				return store
			}
		},
		Empty: func(t *testing.T, store rheo.Store) {
			t.Helper()
			for _, table := range []string{"streams", "partitions", "events", "groups", "ledgers"} {
				if _, err := databaseOf(store).pool.ExecContext(t.Context(), "DELETE FROM rheo_"+table); err != nil {
					t.Fatal(err)
				}
			}
		},
		RemoveRows: func(t *testing.T, store rheo.Store, stream string, partition int, sequences []int64) {
			t.Helper()
			removeRows(t, databaseOf(store).pool, stream, partition, sequences)
		},
		OneWriter: true,
	}
}

func removeRows(t *testing.T, db *sql.DB, stream string, partition int, sequences []int64) {
	t.Helper()
	for _, sequence := range sequences {
		result, err := db.ExecContext(t.Context(), `DELETE FROM rheo_events WHERE place = ? + (
			SELECT log << 40 FROM rheo_partitions p JOIN rheo_streams s ON s.id = p.stream_id WHERE s.name = ? AND partition = ?)`,
			sequence, stream, partition)
		if err != nil {
			t.Fatal(err)
		}
		if n, err := result.RowsAffected(); n != 1 || err != nil {
			t.Fatalf("removed %d rows of event %d, want 1: %v", n, sequence, err)
		}
	}
}
