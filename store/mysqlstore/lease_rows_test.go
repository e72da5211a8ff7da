package mysqlstore_test

import (
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/storetest"
)

var isolationLevels = []sql.IsolationLevel{sql.LevelReadUncommitted, sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable}

func (p *process) beginAt(level sql.IsolationLevel) *sql.Tx {
	p.tb.Helper()
	tx, err := p.db.BeginTx(p.tb.Context(), &sql.TxOptions{Isolation: level})
	noError(p.tb, err)
	p.tb.Cleanup(func() { _ = tx.Rollback() })
	return tx
}

func (p *process) commitAck(leases ...store.Lease) {
	p.tb.Helper()
	tx := beginTx(p.tb, p.db)
	noError(p.tb, p.ackInTx(tx, leases))
	noError(p.tb, tx.Commit())
}

func (p *process) finishTx(leases ...store.Lease) {
	p.tb.Helper()
	noError(p.tb, p.store.FinishTx(p.tb.Context(), p.stream.Name(), "g", leases))
}

func (p *process) countLeaseRows() int {
	p.tb.Helper()
	return queryValue[int](p.tb, p.db, "SELECT COUNT(*) FROM rheo_limits WHERE group_id < -2 AND version <> 0") // without the end markers
}

func (p *process) describeGroup() rheo.GroupInfo {
	p.tb.Helper()
	groups, err := p.store.Groups(p.tb.Context(), p.stream.Name(), "g")
	noError(p.tb, err)
	return groups[0]
}

// If a call waited for the open transactions, the test would never end.
func TestOpenAckTxDelaysNobody(t *testing.T) {
	clock := storetest.NewClock()
	p := newProcess(t, newDatabase(t), &mysqlstore.Options{Clock: clock})
	for _, level := range isolationLevels {
		p.appendTo(0, 0, 0, 0, 0, 0, 0)
		leases := p.fetchLeases(7)
		single := p.beginAt(level)
		noError(t, p.ackInTx(single, leases[6:]))
		batch := p.beginAt(level)
		noError(t, p.ackInTx(batch, []store.Lease{leases[1], leases[3]}))

		p.commitAck(leases[0], leases[2])
		p.finishTx(leases[0], leases[2])
		noError(t, p.settleLocked(store.Reject, leases[4:5]))
		p.appendTo(0)
		p.ackLeases(p.fetchLeases(1))
		clock.Advance(2 * time.Hour)
		expired, err := p.tryFetch(10)
		if err != nil || len(expired) != 1 || expired[0].Sequence != leases[5].Sequence {
			t.Fatalf("%v: got %+v, %v; want the one event without a transaction", level, expired, err)
		}
		p.ackLeases(expired)

		noError(t, errors.Join(batch.Commit(), single.Rollback()))
		clock.Advance(2 * time.Hour)
		p.ackLeases(p.fetchLeases(1))
		checkEqual(t, "unfinished events", p.describeGroup().Unfinished, 0)
		checkEqual(t, "lease rows", p.countLeaseRows(), 0)
	}
}

func TestBatchIsAcknowledgedWithOneStatement(t *testing.T) {
	p, proxy := newProxiedProcess(t, newDatabase(t))
	for _, n := range []int{100, store.MaxBatch} {
		p.appendTo(slices.Repeat([]int{0, 1}, n/2)...)
		leases := p.fetchLeases(n)
		tx := beginTx(t, p.db)
		before := proxy.Trips()
		noError(t, p.ackInTx(tx, leases))
		checkEqual(t, "round trips", proxy.Trips()-before, 1+tripsToCheckTx())
		noError(t, tx.Commit())
		p.finishTx(leases...)
		checkEqual(t, "lease rows", p.countLeaseRows(), 0)
	}
}

func TestOnlyTransactionsGetLeaseRows(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	p.appendTo(0, 0, 0, 0)
	p.ackLeases(p.fetchLeases(1))
	without := p.fetchLeases(1)
	checkEqual(t, "rows after an acknowledgement without a transaction", p.countLeaseRows(), 0)
	p.commitAck(without...)
	p.ackLeases(p.fetchLeases(1))
	p.fetchLeases(1)
	checkEqual(t, "rows after AckTx", p.countLeaseRows(), 1)
	checkEqual(t, "unfinished events", p.describeGroup().Unfinished, 1)
}

func TestAckTxSaysWhyItRefuses(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	p.appendTo(0, 0, 0, 0)
	leases := p.fetchLeases(4)
	noError(t, p.settleIn(p.store, store.Release, leases[:1]))
	noError(t, p.giveUp(leases[2]))
	r := store.SettleRequest{Stream: "orders", Group: "g"}
	for _, i := range []int{0, 1, 2, 3, 3} {
		r.Settlements = append(r.Settlements, store.Settlement{Lease: leases[i], Outcome: store.Acknowledge})
	}
	r.Settlements[1].After = 1
	tx := beginTx(t, p.db)
	bound, err := mysqlstore.SQLTx(tx).Bind(p.store)
	noError(t, err)
	results, err := bound.Settle(t.Context(), r)
	noError(t, errors.Join(err, tx.Commit()))
	for i, want := range []error{rheo.ErrStaleLease, store.ErrEarlierOpen, store.ErrGivenUp, nil, rheo.ErrStaleLease} {
		if !errors.Is(results[i], want) {
			t.Errorf("result %d is %v, want %v", i, results[i], want)
		}
	}
	checkEqual(t, "unfinished events", p.describeGroup().Unfinished, 3)
	noError(t, p.settleIn(p.store, store.Release, leases[1:3]))
	p.finishTx(leases[3])
	checkEqual(t, "lease rows", p.countLeaseRows(), 0)
}

func (p *process) giveUp(lease store.Lease) error {
	_, err := p.store.Repair(p.tb.Context(), store.RepairRequest{
		Stream: p.stream.Name(), Group: "g", Action: store.GiveUpInFlight,
		Ranges: map[int][]store.Range{lease.Partition: {{From: lease.Sequence, To: lease.Sequence}}},
	})
	return err
}

func TestSeekOnDamagedLedgerEndsLeaseRows(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	p.appendTo(0)
	leases := p.fetchLeases(1)
	execSQL(t, p.db, "UPDATE rheo_ledgers SET ledger = x'0102'")
	noError(t, p.store.Seek(t.Context(), "orders", "g", []int64{0, 0}))
	checkError(t, p.ackInTx(beginTx(t, p.db), leases), rheo.ErrStaleLease, "")
}

// Readers must show the same before and after the ledger has the acknowledgements.
func TestReadersSeeAckTxAtOnce(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	describe := func() string {
		pending, err := p.store.Pending(t.Context(), store.PendingRequest{Stream: "orders", Group: "g", Limit: 1000})
		noError(t, err)
		view := queryValue[string](t, p.db, "SELECT GROUP_CONCAT(CONCAT_WS(' ', frontier, events_behind, unfinished, ready, in_flight, "+
			"waiting_for_time, claimable) ORDER BY part) FROM rheo_lag")
		return fmt.Sprint(view, p.describeGroup().Partitions, len(pending))
	}
	random := rand.New(rand.NewPCG(1, 1))
	var held []store.Lease
	for range 25 {
		p.appendTo(0, 0, 0, 1, 1, 1)
		held = append(held, p.fetchLeases(6)...)
		random.Shuffle(len(held), func(i, j int) { held[i], held[j] = held[j], held[i] })
		released := random.IntN(2)
		noError(t, p.settleIn(p.store, store.Release, held[:released]))
		held = held[released:]
		acked := held[:1+random.IntN(len(held))]
		held = held[len(acked):]
		p.commitAck(acked...)
		before := describe()
		p.finishTx(acked...)
		checkEqual(t, "description", before, describe())
	}
}

func TestCommitRacesWithTaker(t *testing.T) {
	forEachForm(t, map[string]string{"block": "", "semicolons": "?multiStatements=true"}, func(t *testing.T, dsn string) {
		t.Helper()
		raceCommits(t, dsn, dsn)
	})
}

// raceCommits lets a transaction race with each way to take its lease away. Each event must have one effect.
func raceCommits(t *testing.T, ownerDSN, takerDSN string) {
	t.Helper()
	clock := storetest.NewClock()
	options := &mysqlstore.Options{Prefix: "race_", Clock: clock}
	owner := newProcess(t, ownerDSN, options)
	taker := newProcess(t, takerDSN, options)
	var taken []store.Lease
	fetchExpired := func([]store.Lease) (err error) {
		clock.Advance(2 * time.Hour)
		taken, err = taker.tryFetch(2)
		return err
	}
	takes := []func([]store.Lease) error{
		fetchExpired,
		func(leases []store.Lease) error { return taker.settleLocked(store.Release, leases) },
		func(leases []store.Lease) error { return owner.settleIn(owner.store, store.Release, leases) },
	}
	for _, level := range isolationLevels {
		for i := range 3 * len(takes) {
			n := 1 + i%2
			owner.appendTo(make([]int, n)...)
			leases := owner.fetchLeases(n)
			taken = nil
			effects := 0
			if owner.commitBeside(level, leases, i%3, takes[i/3]) {
				effects = n
			}
			for range 2 {
				effects += len(taken)
				taker.ackLeases(taken)
				noError(t, fetchExpired(nil))
			}
			checkEqual(t, fmt.Sprintf("effects at %v in case %d", level, i), effects, n)
		}
	}
}

// commitBeside reports whether a transaction with an old snapshot has committed. With the lead 0, take ends before
// AckTx. With 1, both begin together, and with 2, take begins together with the commit.
func (p *process) commitBeside(level sql.IsolationLevel, leases []store.Lease, lead int, take func([]store.Lease) error) bool {
	tx := p.beginAt(level)
	execSQL(p.tb, tx, "SELECT COUNT(*) FROM race_migrations")
	var taker sync.WaitGroup
	defer taker.Wait()
	runTake := func() {
		if err := take(leases); err != nil && !errors.Is(err, rheo.ErrStaleLease) {
			p.tb.Error(err)
		}
	}
	switch lead {
	case 0:
		runTake()
	case 1:
		taker.Go(runTake)
	}
	err := p.ackInTx(tx, leases)
	if lead == 2 {
		taker.Go(runTake)
	}
	if err != nil {
		_ = tx.Rollback() // Galera may have done so
		return false
	}
	return tx.Commit() == nil
}

// If a call waited for the open transactions, the test would never end.
func TestSettlementLeavesOutLockedLeases(t *testing.T) {
	tier.Ordinary(t)
	forEachForm(t, allForms, func(t *testing.T, dsn string) {
		t.Helper()
		clock := storetest.NewClock()
		p := newProcess(t, dsn, &mysqlstore.Options{Clock: clock})
		p.appendTo(0, 0, 0, 0)
		leases := p.fetchLeases(4)
		late := beginTx(t, p.db)
		noError(t, p.ackInTx(late, leases[:1]))
		lost := beginTx(t, p.db)
		noError(t, p.ackInTx(lost, leases[2:3]))

		checkError(t, p.settleIn(p.store, store.Release, leases[:1]), rheo.ErrStaleLease, "open transaction")
		results, err := p.store.Settle(t.Context(), store.SettleRequest{Stream: "orders", Group: "g", Settlements: []store.Settlement{
			{Lease: leases[0], Outcome: store.Retry, InTx: true},
			{Lease: leases[1], Outcome: store.Acknowledge},
			{Lease: leases[2], Outcome: store.Reject, InTx: true},
			{Lease: leases[3], Outcome: store.Acknowledge, After: 3},
		}})
		noError(t, err)
		for i, want := range []error{storeparts.ErrLeaseLocked, nil, storeparts.ErrLeaseLocked, store.ErrEarlierOpen} {
			if !errors.Is(results[i], want) {
				t.Errorf("result %d is %v, want %v", i, results[i], want)
			}
		}

		noError(t, errors.Join(late.Commit(), lost.Rollback()))
		clock.Advance(2 * time.Hour)
		checkEqual(t, "the first redelivered event", p.fetchLeases(2)[0].Sequence, 3)
		checkEqual(t, "unfinished events", p.describeGroup().Unfinished, 2)
	})
}

// At READ COMMITTED, the server unlocks the rows that a condition excludes. The check of a write must keep them.
func TestCommitBetweenTheStatementsOfATaker(t *testing.T) {
	dsn := newDatabase(t)
	direct := newProcess(t, dsn, nil)
	p, proxy := newProxiedProcess(t, dsn+oneByOne)
	p.db.SetMaxOpenConns(1)
	execSQL(t, p.db, "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
	for stop := range int64(6) {
		p.appendTo(0)
		leases := p.fetchLeases(1)
		var trips atomic.Int64
		var hasCommitted atomic.Bool
		var err error
		proxy.BetweenTrips(func() {
			if trips.Add(1) != stop+1 {
				return
			}
			if _, err := direct.db.Exec("SELECT 1 FROM rheo_limits FORCE INDEX (PRIMARY) WHERE group_id < -2 FOR UPDATE NOWAIT"); err == nil {
				direct.commitAck(leases...)
				hasCommitted.Store(true)
			}
		}, func() { err = p.settleLocked(store.Reject, leases) })
		checkEqual(t, fmt.Sprint("the lease is lost with a commit before trip ", stop), errors.Is(err, rheo.ErrStaleLease), hasCommitted.Load())
	}
}

func TestAckTxFailsAfterTheServerHasRolledBack(t *testing.T) {
	dsn := newDatabase(t)
	for _, p := range []*process{newProcess(t, dsn, nil), newProcessWithoutRows(t, dsn, nil)} {
		for n := 1; n <= 2; n++ {
			p.appendTo(make([]int, n)...)
			leases := p.fetchLeases(n)
			tx := beginTx(t, p.db)
			execSQL(t, tx, "ROLLBACK") // as a deadlock does
			checkError(t, p.ackInTx(tx, leases), rheo.ErrUnavailable, "deadlock")
			checkEqual(t, "unfinished events", p.describeGroup().Unfinished, int64(n))
			p.commitAck(leases...)
		}
	}
}

// The counter of pages belongs to the whole server, so the test takes the cheapest of several events.
func TestAckTxCostsTheSameDuringADump(t *testing.T) {
	tier.Ordinary(t)
	p := newProcess(t, newDatabase(t), nil)
	handle := func(partition, events int) {
		p.appendTo(slices.Repeat([]int{partition}, events)...)
		leases := p.fetchLeases(events)
		p.commitAck(leases...)
		p.finishTx(leases...)
	}
	countPages := func() int64 {
		const show = "SHOW GLOBAL STATUS LIKE 'Innodb_buffer_pool_read_requests'"
		var costs []int64
		for range 20 {
			before := sumStatus(t, p.db, show)
			handle(0, 2)
			costs = append(costs, sumStatus(t, p.db, show)-before)
		}
		return slices.Min(costs)
	}
	execSQL(t, p.beginAt(sql.LevelRepeatableRead), "SELECT COUNT(*) FROM rheo_limits")
	handle(1, 1000) // gives the indexes their second level
	early := countPages()
	for range 12 {
		handle(1, 1000)
	}
	late := countPages()
	t.Logf("pages for a batch: %d at first, %d after 12,000 events", early, late)
	if late > early*5/4 {
		t.Error("the cost has grown by more than a quarter")
	}
}
