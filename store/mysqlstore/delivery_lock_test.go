package mysqlstore_test

import (
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store"
)

// settleLocked settles as after a handler whose transaction has failed. Such a call always takes the lock.
func (p *process) settleLocked(outcome store.Outcome, leases []store.Lease) error {
	r := store.SettleRequest{Stream: p.stream.Name(), Group: "g"}
	for _, lease := range leases {
		r.Settlements = append(r.Settlements, store.Settlement{Lease: lease, Outcome: outcome, InTx: true})
	}
	results, err := p.store.Settle(p.tb.Context(), r)
	return errors.Join(append(results, err)...)
}

// waitForLockers waits until so many transactions wait for a lock in the database of the process. The list of processes
// would not do, because it shows a statement before that has its place in a queue.
func (p *process) waitForLockers(n int) {
	p.tb.Helper()
	database := queryValue[string](p.tb, p.db, "SELECT DATABASE()")
	lockWait := regexp.MustCompile(`TO BE GRANTED:\n.* of table \W` + regexp.QuoteMeta(database) + `\W`) // the quotes depend on sql_mode
	await.Within(p.tb, patience, fmt.Sprint(n, " transactions wait"), func() bool {
		var engine, name, status string
		noError(p.tb, p.db.QueryRowContext(p.tb.Context(), "SHOW ENGINE INNODB STATUS").Scan(&engine, &name, &status))
		return len(lockWait.FindAllString(status, -1)) == n
	})
}

// checkQueues lets a settlement arrive behind six transactions. Only the first two may go before it, so the others commit only afterwards.
func checkQueues(t *testing.T, p *process) {
	t.Helper()
	const queued = 5
	p.store.FetchWithoutLeaseRows()
	p.db.SetMaxOpenConns(0)
	p.appendTo(make([]int, 2+queued)...)
	leases := p.fetchLeases(2 + queued)
	first := beginTx(t, p.db)
	noError(t, p.ackInTx(first, leases[:1]))
	locked := make(chan *sql.Tx, queued)
	var calls sync.WaitGroup
	for _, lease := range leases[2:] {
		tx := beginTx(t, p.db)
		calls.Go(func() {
			checkEqual(t, "AckTx", p.ackInTx(tx, []store.Lease{lease}), nil)
			locked <- tx
		})
	}
	p.waitForLockers(queued)
	var isSettled atomic.Bool
	calls.Go(func() {
		checkEqual(t, "Settle", p.settleLocked(store.Reject, leases[1:2]), nil)
		isSettled.Store(true)
	})
	p.waitForLockers(queued + 1)
	noError(t, first.Commit())
	noError(t, (<-locked).Commit())
	await.Within(t, patience, "the settlement has passed the transactions", isSettled.Load)
	for range queued - 1 {
		noError(t, (<-locked).Commit())
	}
	calls.Wait()
}

func TestCallsDoNotWaitBehindAllTransactions(t *testing.T) {
	forEachForm(t, allForms, func(t *testing.T, dsn string) {
		t.Helper()
		checkQueues(t, newProcess(t, dsn, nil))
	})
}

func TestGroupOfEarlierReleaseGetsQueues(t *testing.T) {
	dsn := newDatabase(t)
	execSQL(t, newProcess(t, dsn, nil).db, "DELETE FROM rheo_ledger_queues")
	checkQueues(t, newProcess(t, dsn, nil))
}

// A failover can lose the queues of a process that knows of them. Its statement then locks nothing, so it must not go on.
func TestLostQueuesComeBack(t *testing.T) {
	forEachForm(t, allForms, func(t *testing.T, dsn string) {
		t.Helper()
		p := newProcess(t, dsn, nil)
		p.appendTo(0, 1)
		leases := p.fetchLeases(2)
		execSQL(t, p.db, "DELETE FROM rheo_ledger_queues")
		noError(t, p.settleLocked(store.Release, leases))
		checkEqual(t, "queues", queryValue[int](t, p.db, "SELECT COUNT(*) FROM rheo_ledger_queues"), 4)
		p.fetchLeases(2)
	})
}

func TestTransactionLocksOnlyItsOwnQueues(t *testing.T) {
	p := newProcessWithoutRows(t, newDatabase(t), nil)
	p.appendTo(0, 1)
	noError(t, p.ackInTx(beginTx(t, p.db), p.fetchLeases(2)))
	checkEqual(t, "free queues", queryValue[int](t, p.db, "SELECT COUNT(*) FROM rheo_ledger_queues FOR UPDATE SKIP LOCKED"), 2)
	for i := range 10 { // their random IDs lie before and behind that of the locked group
		_, err := p.stream.EnsureGroup(t.Context(), fmt.Sprint("other-", i), nil)
		noError(t, err)
	}
}

// countLockedTrips returns how many round trips of the call begin while a ledger is locked.
func countLockedTrips(direct *process, proxy *testservers.Proxy, call func()) int64 {
	var trips atomic.Int64
	proxy.BetweenTrips(func() {
		_, err := direct.db.Exec("SELECT 1 FROM rheo_ledgers FOR UPDATE NOWAIT")
		if err != nil {
			trips.Add(1)
		}
	}, call)
	return trips.Load()
}

func TestLedgerIsLockedForAtMostOneTrip(t *testing.T) {
	forEachForm(t, oneTripForms, func(t *testing.T, dsn string) {
		t.Helper()
		direct := newProcess(t, dsn, nil)
		p, proxy := newProxiedProcess(t, dsn)
		check := func(what string, want int64, call func() error) {
			t.Helper()
			checkEqual(t, what, countLockedTrips(direct, proxy, func() { noError(t, call()) }), want)
		}
		p.appendTo(0, 0, 0)
		leases := p.fetchLeases(3)
		check("a swap with a dead letter", 0, func() error { return p.settleIn(p.store, store.Reject, leases[:1]) })
		check("a lock with a dead letter", 1, func() error { return p.settleLocked(store.Reject, leases[1:2]) })
		check("a lock that reads the configuration", 1, func() error { return p.settleLocked(store.Retry, leases[2:]) })
		p.appendTo(0)
		leases = p.fetchLeases(1)
		check("a transaction", 0, func() error {
			p.commitAck(leases...)
			return nil
		})
		check("FinishTx", 1, func() error { return p.store.FinishTx(t.Context(), "orders", "g", leases) })
		checkEqual(t, "dead letters", queryValue[int](t, p.db, "SELECT COUNT(*) FROM rheo_rejected"), 2)
	})
}
