package mysqlstore_test

import (
	"database/sql"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/crashload"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store"
)

func TestKilledServer(t *testing.T) {
	t.Parallel()
	server := testservers.OwnMySQL(t, "--transaction-isolation=SERIALIZABLE") // no other test has this default
	dsn := server.DSN(server.CreateDatabase(t))
	p := newProcess(t, dsn, nil)
	l := crashload.Start(t, p.store, p.store, newProcess(t, dsn, nil).store)
	l.AwaitProgress(3)
	l.AllowOutages()
	killed := time.Now()
	server.Kill(t)
	server.Restart(t)
	l.AwaitProgress(3)
	t.Logf("all processes work again %v after the kill", time.Since(killed))
	l.CheckNothingLost()
}

func TestGalera(t *testing.T) { //nolint:tparallel // the parts share a cluster, and the last one kills a node
	t.Parallel()
	nodes := testservers.Galera(t)
	database := nodes[0].CreateDatabase(t)
	var pools []*sql.DB
	for _, node := range nodes {
		db := openPool(t, node.DSN(database))
		await.Within(t, patience, "the node has the database", func() bool { return db.Ping() == nil })
		pools = append(pools, db)
	}
	ensureSchemaTogether(t, pools...)
	t.Run("suite", func(t *testing.T) { // returns when its parallel cases have ended, before a node is killed
		runGroups(t, newSuite(false, pools...), "sharing", "transactions")
	})

	var processes []*process
	for _, node := range nodes {
		processes = append(processes, newProcess(t, node.DSN(database), nil))
	}
	for range 50 { // each node must know at once what the one before has confirmed
		processes[0].appendTo(0)
		processes[2].ackLeases(processes[1].fetchLeases(1))
	}

	raceCommits(t, nodes[0].DSN(database), nodes[1].DSN(database))
	checkSettingsAfterConflicts(t, processes)

	l := crashload.Start(t, processes[0].store, processes[1].store, processes[2].store)
	l.AwaitProgress(3)
	l.AllowOutages()
	killed := time.Now()
	nodes[2].Kill(t)
	l.AwaitProgress(2)
	t.Logf("the other nodes work again %v after the kill", time.Since(killed))
	l.CheckNothingLost()
}

// checkSettingsAfterConflicts lets all nodes write the same row at once. Afterwards, their connections must have the settings of before.
func checkSettingsAfterConflicts(t *testing.T, processes []*process) {
	t.Helper()
	var all sync.WaitGroup
	for _, p := range processes {
		p.db.SetMaxOpenConns(1)
		all.Go(func() {
			for range 100 {
				checkEqual(t, "error of KeepAlive", p.store.KeepAlive(t.Context(), []store.GroupName{{Stream: "orders", Group: "g"}}), nil)
			}
		})
	}
	all.Wait()
	for _, p := range processes {
		checkEqual(t, "wsrep_sync_wait of the connection", queryValue[int](t, p.db, "SELECT @@wsrep_sync_wait"), 0)
	}
}
