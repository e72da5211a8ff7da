package delivery_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func forEachKind(t *testing.T, config rheo.GroupConfig, run func(t *testing.T, d *database, p, other process)) {
	t.Helper()
	for kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			d := newDatabase(config)
			run(t, d, newProcess(d, kind), newProcess(d, kind))
		})
	}
}

func mustFetch(t *testing.T, p process, most, want int) ([]*rheo.Delivery, store.FetchReport) {
	t.Helper()
	deliveries, report, err := p.fetch(t.Context(), most)
	if err != nil || len(deliveries) != want {
		t.Fatalf("fetched %d events, want %d: %+v, %v", len(deliveries), want, report, err)
	}
	return deliveries, report
}

func mustSettle(t *testing.T, p process, outcome store.Outcome, deliveries []*rheo.Delivery) {
	t.Helper()
	if err := p.settle(t.Context(), outcome, deliveries); err != nil {
		t.Fatal(err)
	}
}

func TestShorterLogIsReportedOnce(t *testing.T) {
	forEachKind(t, rheo.GroupConfig{}, func(t *testing.T, d *database, p, _ process) {
		t.Helper()
		d.appendEvents(1, "aaaaa")
		mustFetch(t, p, 1, 1)
		d.goBack(2)
		var shortened []int
		for range 3 {
			d.appendEvents(1, "b")
			_, report := mustFetch(t, p, 1, 1)
			shortened = append(shortened, report.Shortened...)
		}
		if !slices.Equal(shortened, []int{1}) {
			t.Errorf("the reports name the partitions %v", shortened)
		}
	})
}

func TestOwnAppendsNeedNoRead(t *testing.T) {
	d := newDatabase(rheo.GroupConfig{})
	p := newProcess(d, "appender")
	d.appendEvents(0, "a")
	d.appendEvents(1, "a")
	mustFetch(t, p, 2, 2)
	d.appendEvents(1, "bc")
	before := d.calls
	mustFetch(t, p, 2, 2)
	if calls := d.calls - before; calls != 1 {
		t.Errorf("the fetch has made %d calls", calls)
	}
	d.appendEvents(1, "de")
	d.goBack(1)
	mustFetch(t, p, 2, 0)
	if slices.ContainsFunc(d.past, func(s state) bool { return s.rows[1].Cursor > 3 }) {
		t.Error("the cursor has been beyond the end of the log")
	}
}

func TestCacheAgesByTheClockOfTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDatabase(rheo.GroupConfig{})
		p := newProcess(d, "both")
		d.appendEvents(0, "abcd")
		d.appendEvents(1, "abcd")
		countCalls := func() int {
			before := d.calls
			mustFetch(t, p, 1, 1)
			return d.calls - before
		}
		countCalls()
		countCalls()
		time.Sleep(time.Second) // a slow machine
		if calls := countCalls(); calls != 1 {
			t.Errorf("while the clock of the store stands still, a fetch makes %d calls", calls)
		}
		d.now = d.now.Add(time.Second)
		if calls := countCalls(); calls != 2 {
			t.Errorf("a second after the last look, a fetch makes %d calls", calls)
		}
	})
}

// While a fetch reads a ledger, a second one writes it, and a third one only looks at it.
func TestFetchesOfOneProcessHaveNoConflict(t *testing.T) {
	d := newDatabase(rheo.GroupConfig{})
	p := newProcess(d, "both")
	d.appendEvents(0, "abc")
	d.afterLoad = func() {
		mustFetch(t, p, 1, 1)
		r := store.FetchRequest{Max: 10, LeaseDuration: leaseDuration, Partitions: []int{0}}
		d.faultAt, d.fault = d.calls+1, faults["fails"]
		if _, _, err := p.Fetch(t.Context(), r); !errors.Is(err, errBefore) {
			t.Fatalf("the third fetch returns %v", err)
		}
		d.calls, d.faultAt = 0, 0
	}
	mustFetch(t, p, 1, 1)
	if d.calls != 1 {
		t.Errorf("the first fetch has made %d calls after its read", d.calls)
	}
}

// The second read must not mistake its own limit in bytes for the end of the events.
func TestDeletedEventsBetweenLargeOnes(t *testing.T) {
	forEachKind(t, rheo.GroupConfig{}, func(t *testing.T, d *database, p, _ process) {
		t.Helper()
		d.appendEvents(0, "abcde")
		d.log[0][0].ID, d.log[0][2].ID, d.isStale = "", "", true
		var ids []string
		var deleted int64
		for range 6 {
			deliveries, report, err := p.Fetch(t.Context(), store.FetchRequest{Max: 10, MaxBytes: 1, LeaseDuration: leaseDuration})
			if err != nil || len(deliveries) > 1 {
				t.Fatalf("fetched %d events, %v", len(deliveries), err)
			}
			if deleted += report.Deleted; len(deliveries) > 0 {
				ids = append(ids, deliveries[0].ID)
			}
		}
		if !slices.Equal(ids, []string{"e2", "e4", "e5"}) || deleted != 2 {
			t.Errorf("fetched %v, and %d were deleted", ids, deleted)
		}
	})
}

func TestManyKeysAreReadOnce(t *testing.T) {
	const waiting = 1000
	forEachKind(t, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(t *testing.T, d *database, p, other process) {
		t.Helper()
		d.appendEvents(0, strings.Repeat("a", waiting))
		held, _ := mustFetch(t, other, 1, 1)
		mustFetch(t, p, waiting, 0)
		if _, err := other.Renew(t.Context(), store.RenewRequest{Leases: []store.Lease{held[0].Lease}, LeaseDuration: 2 * leaseDuration}); err != nil {
			t.Fatal(err)
		}
		d.appendEvents(0, "b")
		d.keysRead = 0
		mustFetch(t, p, 1, 1)
		if d.keysRead > 2 {
			t.Errorf("the fetch has read %d keys", d.keysRead)
		}
	})
}

// The log is replaced between two calls of one fetch, while the ledger keeps its version.
func TestKeysChangeDuringAFetch(t *testing.T) {
	d := newDatabase(rheo.GroupConfig{Ordering: rheo.OrderingKey})
	p := newProcess(d, "both")
	d.appendEvents(0, "a")
	mustFetch(t, p, 1, 1)
	d.appendEvents(0, "b")
	d.faultAt, d.fault = d.calls+3, func(d *database) { // after the ledger and the key were read
		d.goBack(1)
		d.appendEvents(0, "a")
	}
	mustFetch(t, p, 2, 0)
	if _, report := mustFetch(t, p, 2, 0); !report.KeyWaits {
		t.Errorf("no event waits for its key: %+v", report)
	}
}

// A claim stops after so many waiting events. That is no reason to read more keys and try again.
func TestFetchEndsBehindTooManyEvents(t *testing.T) {
	const n = ledger.MaxBehind + 10
	forEachKind(t, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(t *testing.T, d *database, p, _ process) {
		t.Helper()
		d.appendEvents(0, strings.Repeat("a", n))
		if err := p.Seek(t.Context(), "", "", []int64{n, 0}); err != nil {
			t.Fatal(err)
		}
		if _, err := p.Repair(t.Context(), store.RepairRequest{Action: store.Replay}); err != nil {
			t.Fatal(err)
		}
		mustFetch(t, p, 1, 1)
		d.faultAt, d.fault = d.calls+10, faults["fails"]
		mustFetch(t, p, 1, 0)
	})
}

func TestSeekRepairsADamagedLedger(t *testing.T) {
	forEachKind(t, rheo.GroupConfig{}, func(t *testing.T, d *database, p, _ process) {
		t.Helper()
		d.appendEvents(0, "abc")
		d.rows[0].Encoded = []byte{1, 2, 3}
		if _, _, err := p.fetch(t.Context(), 1); !errors.Is(err, rheo.ErrRefused) {
			t.Fatalf("a fetch returns %v", err)
		}
		if err := p.Seek(t.Context(), "", "", []int64{1, 0}); err != nil {
			t.Fatal(err)
		}
		mustFetch(t, p, 10, 2)
	})
}

func TestFetchOfAnotherGroup(t *testing.T) {
	p := newProcess(newDatabase(rheo.GroupConfig{}), "locker")
	if _, _, err := p.Fetch(t.Context(), store.FetchRequest{GroupID: "an earlier group", Max: 1}); !errors.Is(err, rheo.ErrNotFound) {
		t.Errorf("the fetch returns %v", err)
	}
}

// After a failover, the events that another process has leased are other ones, with another key.
func TestManyKeysAreCheckedAfterAFailover(t *testing.T) {
	const leased = 1000
	forEachKind(t, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(t *testing.T, d *database, p, _ process) {
		t.Helper()
		for _, key := range []string{"a", "b"} {
			d.appendEvents(0, strings.Repeat(key, leased+1))
			mustFetch(t, newProcess(d, "locker"), leased, leased)
			mustFetch(t, p, 1, 0)
			d.goBack(len(d.past))
		}
	})
}

func TestFetchTriesAgainAfterAConflict(t *testing.T) {
	forEachKind(t, rheo.GroupConfig{}, func(t *testing.T, d *database, p, _ process) {
		t.Helper()
		d.appendEvents(0, "a")
		d.faultAt = 2 // after the first read
		d.fault = faults["conflicts"]
		mustFetch(t, p, 1, 1)
	})
}

// The cursor goes back after a fetch has compared the new events with the filter.
func TestMatchesAreRenewedIfTheCursorGoesBack(t *testing.T) {
	d := newDatabase(groups["filter"])
	p := newProcess(d, "locker")
	d.appendEvents(0, "ab")
	mustFetch(t, p, 1, 1)
	d.faultAt = d.calls + 3 // after the poll and the comparison
	d.fault = faults["loses one commit"]
	mustFetch(t, p, 2, 2)
}

func TestRepairCountsOnceAfterAConflict(t *testing.T) {
	d := newDatabase(rheo.GroupConfig{})
	p := newProcess(d, "swapper")
	d.appendEvents(0, "abc")
	deliveries, _ := mustFetch(t, p, 3, 3)
	mustSettle(t, p, store.Acknowledge, deliveries)
	d.faultAt = d.calls + 2 // between the read and the swap
	d.fault = faults["conflicts"]
	if n, err := p.Repair(t.Context(), store.RepairRequest{Action: store.Replay}); err != nil || n != 3 {
		t.Errorf("the repair has replayed %d events, %v", n, err)
	}
}
