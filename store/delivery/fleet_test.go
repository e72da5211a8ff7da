package delivery_test

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// The tuning rules of the engine matter only across a network. So this file runs processes against a simulated database, in simulated time. A
// call costs a round trip and nothing else. Locks are served in the order of arrival, and a swap waits for them, as on MySQL.

// fleet describes a run. Each process has loops that fetch, work for 100 ms, and acknowledge.
type fleet struct {
	name                         string
	processes, loops, partitions int
	ordering                     rheo.Ordering
	keys                         int           // in each partition
	waiting                      int           // events of each partition that wait for a retry, and make its ledger large
	isFast                       bool          // the handlers take no time
	arrivals                     int           // new events a second in each partition; 0 means a backlog
	onlySwaps                    bool          // as on MongoDB
	hasFilter                    bool          // it excludes every third event
	latency                      time.Duration // each way; default: fleetLatency
	commitTime                   time.Duration

	// Each bound lies between the figure with all rules, and that without the rule in the name. 0 means no bound.
	leastPerSecond       float64
	mostTrips, mostBytes float64 // for 100 events
}

const (
	fleetLatency = 10 * time.Millisecond // each way
	fleetBatch   = 20
	fleetBacklog = 1_000_000 // of each partition
)

func TestSimulatedFleet(t *testing.T) {
	tier.Ordinary(t)
	for _, f := range []fleet{
		{name: "cached ledgers", processes: 1, loops: 1, partitions: 1, ordering: rheo.OrderingNone, isFast: true, leastPerSecond: 360},
		{name: "late keys", processes: 1, loops: 1, partitions: 4, ordering: rheo.OrderingKey, keys: 1000, isFast: true, leastPerSecond: 360},
		{name: "large ledgers are not sent again", processes: 1, loops: 2, partitions: 1, ordering: rheo.OrderingNone, waiting: 2000, mostBytes: 17_000},
		{name: "no swaps under contention", processes: 20, loops: 2, partitions: 4, ordering: rheo.OrderingNone, leastPerSecond: 1200},
		{name: "no late keys under contention", processes: 20, loops: 2, partitions: 4, ordering: rheo.OrderingKey, keys: 1000, leastPerSecond: 800},
		{name: "backoff", processes: 20, loops: 1, partitions: 1, ordering: rheo.OrderingNone, onlySwaps: true, mostTrips: 175},
	} {
		t.Run(f.name, func(t *testing.T) {
			synctest.Test(t, f.run)
		})
	}
}

func (f *fleet) run(t *testing.T) {
	const seconds = 20
	db := newSimulatedDatabase(f)
	ctx, stop := context.WithTimeout(t.Context(), seconds*time.Second)
	defer stop()
	var loops sync.WaitGroup
	for process := range f.processes {
		engine := db.newEngine("")
		for range f.loops {
			loops.Go(func() {
				if err := db.consume(ctx, engine, fmt.Sprint("process-", process)); ctx.Err() == nil {
					t.Error(err)
				}
			})
		}
	}
	loops.Wait()
	perSecond := float64(db.finished) / seconds
	trips := 100 * float64(db.trips) / float64(db.finished)
	bytes := 100 * float64(db.bytes) / float64(db.finished)
	t.Logf("%.0f events a second; %.1f round trips and %.0f bytes of ledgers read for 100 events", perSecond, trips, bytes)
	exceeds := func(value, bound float64) bool { return bound > 0 && value > bound }
	if perSecond < f.leastPerSecond || exceeds(trips, f.mostTrips) || exceeds(bytes, f.mostBytes) {
		t.Errorf("the bounds are %+v", *f)
	}
}

// simulatedDatabase is a [delivery.Swapper].
type simulatedDatabase struct {
	fleet  *fleet
	config string
	began  time.Time
	locks  []chan struct{}

	mu                     sync.Mutex
	rows                   []delivery.Row
	dueAt                  []int64
	finished, trips, bytes int
}

func (db *simulatedDatabase) consume(ctx context.Context, engine *delivery.Engine, name string) error {
	for ctx.Err() == nil {
		deliveries, report, err := engine.Fetch(ctx, store.FetchRequest{Consumer: name, Max: fleetBatch, LeaseDuration: time.Minute})
		if err != nil {
			return err
		}
		if len(deliveries) > 0 && !db.fleet.isFast || len(deliveries) == 0 && report.Skipped == 0 {
			time.Sleep(75*time.Millisecond + rand.N(50*time.Millisecond))
		}
		var acks store.SettleRequest
		for _, d := range deliveries {
			acks.Settlements = append(acks.Settlements, store.Settlement{Lease: d.Lease, Outcome: store.Acknowledge})
		}
		if len(deliveries) == 0 {
			continue
		}
		if _, err := engine.Settle(ctx, acks); err != nil {
			return err
		}
		db.change(func() { db.finished += len(deliveries) })
	}
	return nil
}

func newSimulatedDatabase(f *fleet) *simulatedDatabase {
	db := &simulatedDatabase{fleet: f, config: delivery.EncodeConfig(*f.groupConfig(), storekit.Pause{})}
	db.began = time.Now()
	db.dueAt = make([]int64, f.partitions)
	for p := range f.partitions {
		l := ledger.New(int64(2 * f.waiting))
		var runs []ledger.Run
		for i := range int64(f.waiting) {
			runs = append(runs, ledger.Run{From: 2*i + 1, To: 2*i + 1, State: ledger.Available, Attempt: 1, At: time.Now().Add(time.Hour).UnixMicro()})
		}
		l.Load(runs)
		db.rows = append(db.rows, delivery.Row{Partition: p, First: 1, Last: fleetBacklog})
		db.locks = append(db.locks, make(chan struct{}, 1))
		db.write(&delivery.Change{Row: delivery.Row{Partition: p, Ledger: l}, NewVersion: storeparts.RandomVersion()})
	}
	return db
}

func (f *fleet) groupConfig() *rheo.GroupConfig {
	config := &rheo.GroupConfig{Ordering: f.ordering}
	if f.hasFilter {
		config.Filter.Types = []string{"order"}
	}
	return config
}

func (db *simulatedDatabase) newEngine(groupID string) *delivery.Engine {
	var storage delivery.Storage = simulatedLocker{db}
	if db.fleet.onlySwaps {
		storage = db
	}
	var g *delivery.Group
	engine := delivery.New(func(context.Context, string, string, bool) (*delivery.Group, error) { return g, nil })
	g = engine.NewGroup(storage, delivery.Options{ID: groupID, Partitions: db.fleet.partitions, Config: db.config, LateKeys: true})
	return engine
}

func (db *simulatedDatabase) change(do func()) {
	db.mu.Lock()
	defer db.mu.Unlock()
	do()
}

// roundTrip runs a call in the database, and fails if ctx has ended by the time of the reply.
func (db *simulatedDatabase) roundTrip(ctx context.Context, call func()) error {
	db.change(func() { db.trips++ })
	time.Sleep(cmp.Or(db.fleet.latency, fleetLatency) + rand.N(time.Millisecond))
	call()
	time.Sleep(cmp.Or(db.fleet.latency, fleetLatency))
	return ctx.Err()
}

// lockAll gives up when ctx ends.
func (db *simulatedDatabase) lockAll(ctx context.Context, partitions []int) (unlock func()) {
	var locked []int
	for _, p := range partitions {
		select {
		case db.locks[p] <- struct{}{}:
			locked = append(locked, p)
		case <-ctx.Done():
		}
	}
	return func() {
		for _, p := range locked {
			<-db.locks[p]
		}
	}
}

func (db *simulatedDatabase) write(c *delivery.Change) {
	row := &db.rows[c.Partition]
	row.Encoded, _ = c.Ledger.MarshalBinary() // it never fails
	row.Cursor = c.Ledger.Cursor()
	row.Version = c.NewVersion
	db.dueAt[c.Partition] = c.Ledger.Due()
	c.Written = true
}

// snapshot leaves out the partitions with nothing to fetch, if the query is that of a fetch.
func (db *simulatedDatabase) snapshot(q *delivery.Query) delivery.Snapshot {
	s := delivery.Snapshot{Now: time.Now(), Config: db.config}
	db.change(func() {
		for p := range q.InTurn() {
			row := db.rows[p]
			if db.fleet.arrivals > 0 {
				row.Last = int64(time.Since(db.began).Seconds() * float64(db.fleet.arrivals))
			}
			if q.Due != nil && row.Last <= row.Cursor && db.dueAt[p] > time.Now().UnixMicro() {
				continue
			}
			if q.Due != nil && slices.Contains(q.Due.Cached, row.Version) {
				row.Encoded = nil
				row.IsOmitted = true
			}
			db.bytes += len(row.Encoded)
			s.Rows = append(s.Rows, row)
		}
	})
	return s
}

func (db *simulatedDatabase) Now(context.Context) (time.Time, error) { return time.Now(), nil }

func (db *simulatedDatabase) Load(ctx context.Context, q *delivery.Query) (s delivery.Snapshot, err error) {
	err = db.roundTrip(ctx, func() { s = db.snapshot(q) })
	return s, err
}

func (db *simulatedDatabase) Select(ctx context.Context, where []store.Predicate, ranges []delivery.Range, limit int) ([]*ledger.Selection, error) {
	if err := db.roundTrip(ctx, func() {}); err != nil {
		return nil, err
	}
	return delivery.SelectEach(where, ranges, limit, db.walkEvents)
}

func (db *simulatedDatabase) walkEvents(r delivery.Range) iter.Seq2[*rheo.Event, error] {
	return func(yield func(*rheo.Event, error) bool) {
		e := rheo.Event{ID: "id", Partition: r.Partition, Payload: []byte("{}")}
		for e.Sequence = r.From; e.Sequence <= r.To; e.Sequence++ {
			e.Type = [...]string{"other", "order", "order"}[e.Sequence%3]
			if db.fleet.keys > 0 {
				key := rand.NewPCG(uint64(e.Sequence), 0).Uint64() % uint64(db.fleet.keys)
				e.Key = strconv.Itoa(r.Partition*db.fleet.keys + int(key))
			}
			if !yield(&e, nil) {
				return
			}
		}
	}
}

func (db *simulatedDatabase) Read(ctx context.Context, r delivery.ReadRequest) error {
	return db.roundTrip(ctx, func() { db.passEvents(r, func(int) bool { return true }) })
}

func (db *simulatedDatabase) passEvents(r delivery.ReadRequest, isWanted func(partition int) bool) {
	for _, each := range r.Ranges {
		for e := range db.walkEvents(each) {
			if isWanted(each.Partition) {
				r.Receive(e)
			}
		}
	}
}

// commit stores the changes whose version is right, and reads their leased events.
func (db *simulatedDatabase) commit(w *delivery.Write) {
	// The caller has the locks of these rows.
	if slices.ContainsFunc(w.Changes, func(c *delivery.Change) bool { return db.rows[c.Partition].Version == c.Version }) {
		time.Sleep(db.fleet.commitTime)
	}
	isWritten := make(map[int]bool)
	db.change(func() {
		for _, c := range w.Changes {
			if db.rows[c.Partition].Version == c.Version {
				db.write(c)
				isWritten[c.Partition] = true
			}
		}
	})
	db.passEvents(w.Leased, func(partition int) bool { return isWritten[partition] })
}

func (db *simulatedDatabase) Swap(ctx context.Context, w *delivery.Write) error {
	var partitions []int
	for _, c := range w.Changes {
		partitions = append(partitions, c.Partition)
	}
	err := db.roundTrip(ctx, func() {
		defer db.lockAll(ctx, partitions)()
		if ctx.Err() == nil {
			db.commit(w)
		}
	})
	if err != nil {
		return fmt.Errorf("%w: %w", rheo.ErrAmbiguous, err)
	}
	return nil
}

// simulatedLocker is also a [delivery.Locker].
type simulatedLocker struct{ *simulatedDatabase }

func (db simulatedLocker) Lock(ctx context.Context, q *delivery.Query, plan delivery.Plan) error {
	var s delivery.Snapshot
	var unlock func()
	var w *delivery.Write
	err := db.roundTrip(ctx, func() {
		unlock = db.lockAll(ctx, q.Partitions)
		s = db.snapshot(q)
	})
	if err == nil {
		w, err = plan(ctx, s)
	}
	_ = db.roundTrip(ctx, func() { // the next call notices that ctx has ended
		defer unlock()
		if w != nil {
			db.commit(w)
		}
	})
	return err
}
