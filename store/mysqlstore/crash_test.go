package mysqlstore_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/testservers"
	"github.com/rheo-go/rheo/store"
)

// load appends and acknowledges events in several processes, and remembers what the store has confirmed.
type load struct {
	t       *testing.T
	rounds  []atomic.Int64 // that have succeeded, by process
	mayFail atomic.Bool
	stop    func()

	appended sync.Map // [2]int64 of partition and sequence → ID
	acked    sync.Map // [2]int64 → true
}

func startLoad(t *testing.T, processes ...*process) *load {
	t.Helper()
	l := &load{t: t, rounds: make([]atomic.Int64, len(processes))}
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	l.stop = func() {
		cancel()
		all.Wait()
	}
	t.Cleanup(l.stop)
	for i, p := range processes {
		all.Go(func() {
			for ctx.Err() == nil {
				err := l.runRound(p)
				switch {
				case err == nil:
					l.rounds[i].Add(1)
				case l.mayFail.Load() && (errors.Is(err, rheo.ErrUnavailable) || errors.Is(err, rheo.ErrAmbiguous)):
					<-time.After(20 * time.Millisecond)
				default:
					t.Errorf("process %d: %v", i, err)
					return
				}
			}
		})
	}
	return l
}

func (l *load) runRound(p *process) error {
	stored, err := p.tryAppend(l.t.Context(), rand.N(2), rand.N(2))
	if err != nil {
		return err
	}
	for i := range stored {
		if _, isTaken := l.appended.Swap([2]int64{int64(stored[i].Partition), stored[i].Sequence}, stored[i].ID); isTaken {
			return fmt.Errorf("two events have the sequence %d", stored[i].Sequence)
		}
	}
	leases, err := p.tryFetch(2)
	if err == nil {
		err = p.settleIn(p.store, store.Acknowledge, leases)
	}
	for i := 0; i < len(leases) && err == nil; i++ {
		if _, isRepeated := l.acked.Swap([2]int64{int64(leases[i].Partition), leases[i].Sequence}, true); isRepeated {
			return fmt.Errorf("event %d was acknowledged twice", leases[i].Sequence)
		}
	}
	return err
}

// waitForRounds waits until each of the first processes has made progress.
func (l *load) waitForRounds(processes int) {
	l.t.Helper()
	for i := range processes {
		want := l.rounds[i].Load() + 10
		waitUntil(l.t, "a process makes progress", func() bool { return l.rounds[i].Load() >= want || l.t.Failed() })
	}
}

// checkNothingLost ends the load. The log must have no gap and each confirmed event, and no acknowledged event may be open.
func (l *load) checkNothingLost(p *process) {
	l.t.Helper()
	l.stop()
	events, ids := p.readLog(), make(map[any]any)
	var last [2]int64
	for i := range events {
		e := &events[i]
		last[e.Partition]++
		checkEqual(l.t, "sequence", e.Sequence, last[e.Partition])
		ids[[2]int64{int64(e.Partition), e.Sequence}] = e.ID
	}
	for place, id := range l.appended.Range {
		checkEqual(l.t, fmt.Sprint("event at ", place), ids[place], id)
	}
	open, err := p.store.Pending(l.t.Context(), store.PendingRequest{Stream: "orders", Group: "g", Limit: store.MaxBatch})
	noError(l.t, err)
	for _, e := range open {
		if _, isAcked := l.acked.Load([2]int64{int64(e.Partition), e.Sequence}); isAcked {
			l.t.Errorf("the acknowledgement of %+v was lost", e)
		}
	}
}

func TestKilledServer(t *testing.T) {
	t.Parallel()
	server := testservers.OwnMySQL(t, "--transaction-isolation=SERIALIZABLE") // no other test has this default
	dsn := server.DSN(server.CreateDatabase(t))
	p := newProcess(t, dsn, nil)
	l := startLoad(t, p, p, newProcess(t, dsn, nil))
	l.waitForRounds(3)
	l.mayFail.Store(true)
	killed := time.Now()
	server.Kill(t)
	server.Restart(t)
	l.waitForRounds(3)
	t.Logf("all processes work again %v after the kill", time.Since(killed))
	l.checkNothingLost(p)
}

func TestGalera(t *testing.T) { //nolint:tparallel // the parts share a cluster, and the last one kills a node
	t.Parallel()
	nodes := testservers.Galera(t)
	database := nodes[0].CreateDatabase(t)
	var pools []*sql.DB
	for _, node := range nodes {
		db := openPool(t, node.DSN(database))
		waitUntil(t, "the node has the database", func() bool { return db.Ping() == nil })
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

	checkSettingsAfterConflicts(t, processes)

	l := startLoad(t, processes...)
	l.waitForRounds(3)
	l.mayFail.Store(true)
	killed := time.Now()
	nodes[2].Kill(t)
	l.waitForRounds(2)
	t.Logf("the other nodes work again %v after the kill", time.Since(killed))
	l.checkNothingLost(processes[0])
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
