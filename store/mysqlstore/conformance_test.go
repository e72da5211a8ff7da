package mysqlstore_test

import (
	"database/sql"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/casesample"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/storetest"
)

// dataTables has all tables except the list of migrations.
var dataTables = []string{"streams", "partitions", "events", "keys", "kept", "pending", "groups", "ledgers", "ledger_queues", "rejected", "rejected_counts", "deleted", "scheduled", "time_marks", "limits", "waiting"}

// emptySchemas lends each case of the suite tables that no other case uses at the same time. Most cases take less time than it takes
// to create the tables, so the next case gets them again.
type emptySchemas struct {
	db      *sql.DB
	free    chan string // prefixes
	created atomic.Int64
}

func (e *emptySchemas) borrow(t *testing.T) (prefix string) {
	t.Helper()
	select {
	case prefix = <-e.free:
	default:
		prefix = fmt.Sprintf("t%d_", e.created.Add(1))
	}
	t.Cleanup(func() {
		if t.Failed() {
			return // it may have left a lock
		}
		for _, table := range dataTables {
			execSQL(t, e.db, "/*M! SET STATEMENT wsrep_sync_wait=3 FOR */ DELETE FROM "+prefix+table)
		}
		e.free <- prefix
	})
	return prefix
}

// libraryTx is a transaction as a library wraps it. The store then sends the values as parameters.
type libraryTx struct{ *sql.Tx }

// newSuite returns the configuration of the suite for one database. If there are several pools, further processes use the other ones.
func newSuite(wrapsTx bool, pools ...*sql.DB) storetest.Config {
	db := pools[0]
	schemas := &emptySchemas{db: db, free: make(chan string, len(storetest.Cases()))}
	var prefixes sync.Map // by store, to open the same tables again
	var joined atomic.Int64
	open := func(db *sql.DB, prefix string, clock storekit.Clock) rheo.Store {
		s := mysqlstore.New(db, &mysqlstore.Options{Prefix: prefix, Clock: clock})
		prefixes.Store(s, prefix)
		return s
	}
	join := func(_ *testing.T, s rheo.Store, clock storekit.Clock) rheo.Store {
		prefix, _ := prefixes.Load(s)
		others := pools[min(1, len(pools)-1):]
		return open(others[int(joined.Add(1))%len(others)], prefix.(string), clock)
	}
	sample := casesample.New(storetest.Cases(), 1)
	return storetest.Config{
		UnlimitedWaiting: !testing.Short(),
		Groups:           tier.ServerTopics(),
		Scale:            tier.Size(0.1, 1),
		Open: func(t *testing.T, clock storekit.Clock) rheo.Store {
			t.Helper()
			sample.LimitLedger(t)
			return open(db, schemas.borrow(t), clock)
		},
		Reopen: func(t *testing.T, s rheo.Store, clock storekit.Clock) rheo.Store {
			t.Helper()
			noError(t, s.(*mysqlstore.Store).Close())
			return join(t, s, clock)
		},
		Join: join,
		BeginTx: func(t *testing.T, _ rheo.Store) storetest.Transaction {
			t.Helper()
			tx := beginTx(t, db)
			var executor mysqlstore.SQLExecutor = tx
			if wrapsTx {
				executor = libraryTx{tx}
			}
			return storetest.Transaction{Tx: mysqlstore.SQLTx(executor), Commit: tx.Commit, Rollback: tx.Rollback}
		},
		BackUp: func(t *testing.T, s rheo.Store, _ storekit.Clock) func() rheo.Store {
			t.Helper()
			prefix, _ := prefixes.Load(s)
			forEachTable := func(statement string) {
				for _, table := range []string{"partitions", "events", "ledgers", "waiting", "limits"} {
					execSQL(t, db, strings.ReplaceAll(statement, "TABLE_", prefix.(string)+table))
				}
			}
			forEachTable("CREATE TABLE copy_TABLE_ SELECT * FROM TABLE_")
			return func() rheo.Store {
				forEachTable("DELETE FROM TABLE_")
				forEachTable("INSERT INTO TABLE_ SELECT * FROM copy_TABLE_")
				forEachTable("DROP TABLE copy_TABLE_")
				return s
			}
		},
		Empty: func(t *testing.T, s rheo.Store) {
			t.Helper()
			prefix, _ := prefixes.Load(s)
			for _, table := range []string{"streams", "partitions", "events", "pending", "groups", "ledgers"} {
				execSQL(t, db, "DELETE FROM "+prefix.(string)+table)
			}
		},
		RemoveRows: func(t *testing.T, s rheo.Store, stream string, partition int, sequences []int64) {
			t.Helper()
			prefix, _ := prefixes.Load(s)
			listed := strings.ReplaceAll(strings.Trim(fmt.Sprint(sequences), "[]"), " ", ",")
			execSQL(t, db, fmt.Sprintf("DELETE e FROM %[1]sevents e JOIN %[1]sstreams s ON s.id = e.stream_id "+
				"WHERE s.name = ? AND e.part = ? AND e.seq IN (%[2]s)", prefix, listed), stream, partition)
		},
	}
}

// runGroups runs these groups of cases, or everything in the long tier.
func runGroups(t *testing.T, config storetest.Config, groups ...string) {
	t.Helper()
	if tier.IsLong() {
		storetest.RunModel(t, config)
	} else {
		config.Groups, config.Scale = groups, 0.1
	}
	storetest.Run(t, config)
}

func TestConformance(t *testing.T) {
	t.Parallel()
	server := testservers.MySQL(t)
	config := newSuite(false, openPool(t, server.DSN(server.CreateDatabase(t))))
	storetest.Run(t, config)
	storetest.RunModel(t, config)
}

func TestConformanceWithoutLeaseRows(t *testing.T) {
	tier.Ordinary(t)
	config := newSuite(false, openPool(t, newDatabase(t)))
	open := config.Open
	config.Open = func(t *testing.T, clock storekit.Clock) rheo.Store {
		t.Helper()
		s := open(t, clock).(*mysqlstore.Store)
		s.FetchWithoutLeaseRows()
		return s
	}
	runGroups(t, config, "transactions")
}

// connectionStrings has parameters that change what statements or their values mean.
var connectionStrings = map[string]string{
	"lenient": "?charset=latin1&clientFoundRows=true&sql_mode=''&parseTime=true&loc=Asia%2FTokyo&time_zone='-08:00'",
	"strict": "?charset=utf8mb3&interpolateParams=true&multiStatements=true&auto_increment_increment=7" +
		"&sql_mode='ANSI,TRADITIONAL,ONLY_FULL_GROUP_BY,NO_BACKSLASH_ESCAPES,NO_AUTO_VALUE_ON_ZERO,HIGH_NOT_PRECEDENCE" +
		onServer(",EMPTY_STRING_IS_NULL'", "'"),
}

func TestConformanceWithConnectionStrings(t *testing.T) {
	tier.Ordinary(t)
	for name, parameters := range connectionStrings {
		t.Run(name, func(t *testing.T) {
			groups := []string{"json", "erase", "due", "sharing"}
			if name == "strict" || tier.WantsRepetitions() {
				groups = append(groups, "transactions")
			}
			runGroups(t, newSuite(true, openPool(t, newDatabase(t)+parameters)), groups...)
		})
	}
}
