package delivery_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
)

func mustExpectNoKeys(t *testing.T, p process) {
	t.Helper()
	if err := p.ExpectNoKeys(t.Context()); err != nil {
		t.Fatal(err)
	}
}

type keylessCost struct{ calls, keysRead, rowsRead, rowsAdded int }

// measureKeyless lets two processes work through events without keys, and returns the cost after their first fetches.
// One of them retries the given number of events from each of its fetches. Each bystander only holds one lease.
func measureKeyless(t *testing.T, kind string, ordering rheo.Ordering, retries, bystanders int) keylessCost {
	t.Helper()
	const perFetch = 50
	d := newDatabase(rheo.GroupConfig{Ordering: ordering})
	p := newProcess(d, kind)
	other := newProcess(d, kind)
	for range bystanders {
		d.appendEvents(0, noKey)
		mustFetch(t, newProcess(d, kind), 1, 1)
	}
	var held []*rheo.Delivery
	for round := range 20 {
		if round == 1 {
			d.calls = 0
			d.keysRead = 0
		}
		d.appendEvents(0, strings.Repeat(noKey, 2*perFetch))
		deliveries, _ := mustFetch(t, p, perFetch, perFetch)
		mustSettle(t, other, store.Acknowledge, held)
		held, _ = mustFetch(t, other, perFetch, perFetch)
		var r store.SettleRequest
		for _, failed := range deliveries[:retries] {
			r.Settlements = append(r.Settlements, store.Settlement{Lease: failed.Lease, Outcome: store.Retry, Delay: time.Hour})
		}
		if _, err := p.Settle(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		mustSettle(t, p, store.Acknowledge, deliveries[retries:])
	}
	c, err := delivery.NewChange(d.rows[0])
	if err != nil {
		t.Fatal(err)
	}
	if retries > 0 && c.Ledger.Rows().InOrder != (ordering == rheo.OrderingKey) { // the next key would make it re-sort all rows
		t.Errorf("with the ordering %q, the rows are %+v", ordering, c.Ledger.Rows())
	}
	return keylessCost{d.calls, d.keysRead, d.rowsRead, d.rowsAdded}
}

func TestKeylessEventsCostNoMoreThanUnorderedOnes(t *testing.T) {
	for kind := range kinds {
		for _, load := range []struct{ retries, bystanders int }{{0, 0}, {20, 0}, {0, 5}} {
			unordered := measureKeyless(t, kind, rheo.OrderingNone, load.retries, load.bystanders)
			ordered := measureKeyless(t, kind, rheo.OrderingKey, load.retries, load.bystanders)
			if ordered != unordered {
				t.Errorf("%s, %+v: order per key costs %+v, and no order %+v", kind, load, ordered, unordered)
			}
		}
	}
}

// A new process expects keys. The other one doesn't, and takes a batch whenever the new one is reading the log.
func TestNewProcessStopsReadingKeysBeforeItsFirstLease(t *testing.T) {
	const perFetch = 200
	synctest.Test(t, func(t *testing.T) {
		d := newDatabase(groups["key"])
		other := newProcess(d, "swapper")
		overtake := func() {
			d.appendEvents(0, strings.Repeat(noKey, perFetch))
			mustExpectNoKeys(t, other)
			mustFetch(t, other, perFetch, perFetch)
		}
		overtake()
		d.appendEvents(0, noKey)
		keyReads := 0
		storage := keyReadHook{swapper{d}, func() {
			keyReads++
			if keyReads < 5 {
				overtake()
			}
		}}
		mustFetch(t, newProcessOn(d, storage, delivery.Options{LateKeys: true}), 1, 1)
		if keyReads != 1 {
			t.Errorf("the fetch has read keys %d times", keyReads)
		}
	})
}

// keyReadHook calls after whenever it has read keys.
type keyReadHook struct {
	swapper
	after func()
}

func (h keyReadHook) Read(ctx context.Context, r delivery.ReadRequest) error {
	err := h.swapper.Read(ctx, r)
	if r.KeysOnly {
		h.after()
	}
	return err
}

// Before each step, one process is made to guess that there are no keys, although many events have one.
func TestKeylessFetchesAgreeWithAModel(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		for seed := range uint64(6) {
			t.Run(fmt.Sprint(kind, "/", seed), func(t *testing.T) {
				t.Parallel()
				h := newHistory(t, kind, orderings[1+seed%3/2], seed)
				h.keylessPercent = 30 + 60*int(seed%2)
				h.appendEvents(100, 100)
				h.fetch(0, 100)
				h.settle(100, store.Release)
				for range 150 {
					mustExpectNoKeys(t, h.processes[h.IntN(2)])
					h.step(5)
					h.checkRows()
				}
				h.checkPending()
				h.finishAll()
			})
		}
	}
}

func TestFaultAtEachCallAfterAWrongGuess(t *testing.T) {
	tier.Ordinary(t)
	for kind := range kinds {
		for name, fault := range faults {
			t.Run(kind+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					for at, calls := 1, 1; at <= calls && !t.Failed(); at++ {
						s := &scene{T: t, db: newDatabase(groups["key"]), config: groups["key"], handled: make(map[string]bool), expectsNoKeys: true}
						s.db.faultAt = at
						s.db.fault = fault
						calls = s.play(newProcess(s.db, kind), newProcess(s.db, kind))
					}
				})
			})
		}
	}
}

// Every fourth fetch has an event with a key, so a guess that there are none would often be wrong.
func TestOccasionalKeysAreExpected(t *testing.T) {
	d := newDatabase(groups["key"])
	p := newProcess(d, "locker")
	countCalls := func(keys string) int {
		d.appendEvents(0, keys)
		before := d.calls
		deliveries, _ := mustFetch(t, p, 1, 1)
		mustSettle(t, p, store.Acknowledge, deliveries)
		return d.calls - before
	}
	usual := countCalls("a")
	for fetch := range 40 {
		if calls := countCalls("a---"[fetch%4:][:1]); calls > usual {
			t.Fatalf("fetch %d has taken %d calls instead of %d", fetch, calls, usual)
		}
	}
	for range 40 {
		d.keysRead = 0
		countCalls(noKey)
	}
	if d.keysRead > 0 {
		t.Error("the process still reads keys, long after the last event that had one")
	}
}

// A fetch that ignored keys would lease the event that is waiting for its key, and have to release it.
func TestWaitingKeyIsExpected(t *testing.T) {
	d := newDatabase(groups["key"])
	p := newProcess(d, "locker")
	d.appendEvents(0, "a")
	mustFetch(t, p, 1, 1)
	d.appendEvents(0, "a")
	mustFetch(t, p, 1, 0)
	var calls []int
	for range 40 {
		d.appendEvents(0, noKey)
		d.calls = 0
		mustFetch(t, p, 1, 1)
		calls = append(calls, d.calls)
	}
	if slices.Max(calls) > calls[0] {
		t.Errorf("the fetches have taken %v calls", calls)
	}
}

// The first fetch reads keys in both partitions, but leaves two events, which a failover then replaces.
func TestKeysFromBeforeAFailoverDoNotOutlastKeylessFetches(t *testing.T) {
	d := newDatabase(groups["key"])
	p := newProcess(d, "locker")
	d.appendEvents(0, "---")
	d.appendEvents(1, "---")
	first, _ := mustFetch(t, p, 4, 4)
	replaced := 1 - first[1].Partition // the second delivery is always from the partition that gave three
	d.log[replaced] = d.log[replaced][:1]
	d.appendEvents(replaced, "aa")
	both, _ := mustFetch(t, p, 2, 2)
	mustSettle(t, p, store.Release, both)
	mustFetch(t, p, 1, 1)
	mustFetch(t, p, 1, 0)
}

// Wherever the fetch fails, the other process must not lose the key's first event and keep the second.
func TestWrongGuessTakesNoExpiredLease(t *testing.T) {
	for kind := range kinds {
		for at := 1; at <= 8; at++ {
			d := newDatabase(groups["key"])
			p := newProcess(d, kind)
			other := newProcess(d, kind)
			d.appendEvents(0, "aa")
			held, _ := mustFetch(t, other, 2, 2)
			d.now = d.now.Add(2 * leaseDuration)
			mustExpectNoKeys(t, p)
			d.faultAt = d.calls + at
			d.fault = faults["fails"]
			_, _, fetchErr := p.fetch(t.Context(), 1)
			d.faultAt = 0
			lost, err := other.Renew(t.Context(), store.RenewRequest{Leases: []store.Lease{held[0].Lease, held[1].Lease}, LeaseDuration: leaseDuration})
			if err != nil {
				t.Fatal(err)
			}
			if len(lost) > 0 && lost[0] != nil && lost[1] == nil {
				t.Errorf("%s: after the fetch has returned %v at call %d, only the first lease is lost", kind, fetchErr, at)
			}
		}
	}
}

func TestWrongGuessKeepsEventsDeferred(t *testing.T) {
	forEachKind(t, groups["key"], func(t *testing.T, d *database, p, _ process) {
		t.Helper()
		d.appendEvents(0, "a")
		deliveries, _ := mustFetch(t, p, 1, 1)
		deferral := store.Settlement{Lease: deliveries[0].Lease, Outcome: store.Release, Delay: time.Second, Held: true}
		if _, err := p.Settle(t.Context(), store.SettleRequest{Settlements: []store.Settlement{deferral}}); err != nil {
			t.Fatal(err)
		}
		d.now = d.now.Add(time.Minute)
		mustExpectNoKeys(t, p)
		mustFetch(t, p, 1, 0)
		d.now = d.now.Add(time.Second)
		if deliveries, _ := mustFetch(t, p, 1, 1); !deliveries[0].Lease.WasHeld {
			t.Error("the event has lost its mark")
		}
	})
}

func TestWrongGuessKeepsASuspect(t *testing.T) {
	forEachKind(t, groups["key"], func(t *testing.T, d *database, p, _ process) {
		t.Helper()
		d.appendEvents(0, "a")
		var report store.FetchReport
		for range 10 { // the process crashes each time
			var err error
			d.now = d.now.Add(2 * leaseDuration)
			_, report, err = p.fetch(t.Context(), 1)
			if err != nil || report.SuspectDue {
				break
			}
		}
		mustExpectNoKeys(t, p)
		suspects, _, err := p.Fetch(t.Context(), store.FetchRequest{Max: 1, Alone: true, LeaseDuration: leaseDuration})
		if !report.SuspectDue || len(suspects) != 1 || !suspects[0].Lease.Alone {
			t.Errorf("after %+v, the fetch returns %+v, %v", report, suspects, err)
		}
	})
}
