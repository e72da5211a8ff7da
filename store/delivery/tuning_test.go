package delivery_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
)

// lockCounter is a storage that can only lock, like SQLite, where a lock makes all writers of the database wait.
type lockCounter struct {
	locker
	locks int
}

func (s *lockCounter) Lock(ctx context.Context, q *delivery.Query, plan delivery.Plan) error {
	s.locks++
	return s.locker.Lock(ctx, q, plan)
}

func TestIdleGroupTakesNoLock(t *testing.T) {
	d := newDatabase(rheo.GroupConfig{})
	storage := &lockCounter{locker: locker{d}}
	p := newProcessOn(d, storage, delivery.Options{})
	for range 100 {
		mustFetch(t, p, 1, 0)
	}
	if storage.locks != 1 {
		t.Errorf("100 fetches that find nothing have taken %d locks, want one for the first", storage.locks)
	}
}

// stuckStorage lets its next write wait for the delay or until release is closed, as behind the lock of another process.
type stuckStorage struct {
	both
	delay   chan time.Duration
	release chan struct{}
}

func (s stuckStorage) Swap(ctx context.Context, w *delivery.Write) error {
	select {
	case delay := <-s.delay:
		select {
		case <-time.After(delay):
		case <-s.release:
		}
	default:
	}
	return s.both.Swap(ctx, w)
}

func TestRenewalPassesAStuckCallOfItsProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDatabase(rheo.GroupConfig{Ordering: rheo.OrderingNone})
		storage := stuckStorage{both{locker{d}}, make(chan time.Duration, 1), make(chan struct{})}
		p := newProcessOn(d, storage, delivery.Options{})
		d.appendEvents(0, "ab")
		deliveries, _ := mustFetch(t, p, 2, 2)
		storage.delay <- time.Minute
		var settling sync.WaitGroup
		defer settling.Wait()
		settling.Go(func() {
			if err := p.settle(t.Context(), store.Acknowledge, deliveries[:1]); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		began := time.Now()
		results, err := p.Renew(t.Context(), store.RenewRequest{Leases: []store.Lease{deliveries[1].Lease}, LeaseDuration: leaseDuration})
		if took := time.Since(began); err != nil || results[0] != nil || took > time.Second {
			t.Errorf("the renewal returns %v and %v after %v", results, err, took)
		}
		close(storage.release)
	})
}

// handleBusyKeys lets one fetch after the other meet events whose key the other process has. It is free a moment later.
func (h *history) handleBusyKeys() {
	h.db.appendEvents(0, strings.Repeat("aaaaab", 200))
	for range 200 {
		first, _, err := h.processes[0].fetch(h.Context(), 2)
		h.must(err)
		second, _, err := h.processes[1].fetch(h.Context(), 4)
		h.must(err)
		h.must(h.processes[0].settle(h.Context(), store.Acknowledge, first))
		h.must(h.processes[1].settle(h.Context(), store.Acknowledge, second))
	}
}

func TestBusyKeysWriteNoRows(t *testing.T) {
	t.Parallel()
	h := newHistory(t, "both", rheo.GroupConfig{Ordering: rheo.OrderingKey}, 1)
	h.handleBusyKeys()
	if h.db.rowsAdded > 0 {
		t.Errorf("%d rows were written", h.db.rowsAdded)
	}
}

// A fleet has prefetched 1,200 keys, and each of them gets another event.
func TestManyLeasesWriteNoRows(t *testing.T) {
	t.Parallel()
	const keys = 1200
	h := newHistory(t, "both", groups["filter"], 1)
	var events []rune
	for key := range rune(keys) {
		events = append(events, 'a'+key, 'X')
	}
	h.db.appendEvents(0, strings.Repeat(string(events), 2))
	mustFetch(t, h.processes[0], keys, keys)
	for range 3 {
		mustFetch(t, h.processes[1], keys, 0)
	}
	if h.db.rowsAdded > 0 {
		t.Errorf("%d rows were written", h.db.rowsAdded)
	}
}

func TestBusyKeysBesideRowsLeaveASmallLedger(t *testing.T) {
	t.Parallel()
	h := newHistory(t, "both", rheo.GroupConfig{Ordering: rheo.OrderingKey}, 1)
	h.parkEvents(strings.Repeat("xy", 100))
	h.handleBusyKeys()
	if size := len(h.db.rows[0].Encoded); size > 120 {
		t.Errorf("the ledger has %d bytes", size)
	}
}

func TestWakeOfManyKeysReadsOnlyTheirRows(t *testing.T) {
	t.Parallel()
	h := newHistory(t, "both", rheo.GroupConfig{Ordering: rheo.OrderingNone}, 1)
	h.parkEvents("ab" + strings.Repeat("xy", 1000))
	keys := []string{"a", "b"}
	for i := range 600 {
		keys = append(keys, fmt.Sprint("other ", i))
	}
	h.db.rowsRead = 0
	n, err := h.processes[0].Repair(t.Context(), store.RepairRequest{Action: store.Wake, Keys: keys})
	if err != nil || n != 2 || h.db.rowsRead > 20 {
		t.Errorf("the wake has read %d rows for %d events, %v", h.db.rowsRead, n, err)
	}
}

// parkEvents lets an event with each of the keys wait for an hour, in a row.
func (h *history) parkEvents(keys string) {
	h.db.appendEvents(0, keys)
	deliveries, _, err := h.processes[0].fetch(h.Context(), len(keys))
	h.must(err)
	var r store.SettleRequest
	for _, d := range deliveries {
		r.Settlements = append(r.Settlements, store.Settlement{Lease: d.Lease, Outcome: store.Retry, Delay: time.Hour, Held: true})
	}
	_, err = h.processes[0].Settle(h.Context(), r)
	h.must(err)
	h.db.appendEvents(0, "z") // the fetch of this event parks the others
	deliveries, _, err = h.processes[0].fetch(h.Context(), 1)
	h.must(errors.Join(err, h.processes[0].settle(h.Context(), store.Acknowledge, deliveries)))
}

func TestRepairOfScatteredEventsTakesFewCalls(t *testing.T) {
	t.Parallel()
	h := newHistory(t, "both", rheo.GroupConfig{Ordering: rheo.OrderingNone}, 1)
	h.parkEvents(strings.Repeat("ab", 100))
	var ranges []store.Range
	for sequence := int64(10); sequence <= 200; sequence += 10 {
		ranges = store.ExtendRanges(ranges, sequence)
	}
	before := h.db.calls
	n, err := h.processes[0].Repair(t.Context(), store.RepairRequest{Action: store.RetryNow, Ranges: map[int][]store.Range{0: ranges}})
	if calls := h.db.calls - before; err != nil || n != 20 || calls > 5 {
		t.Errorf("%d calls have retried %d events, %v", calls, n, err)
	}
}

func TestLockingFetchReportsTheEndOfTheLog(t *testing.T) {
	d := newDatabase(rheo.GroupConfig{})
	p := newProcessOn(d, locker{d}, delivery.Options{})
	d.appendEvents(0, "abc")
	_, first := mustFetch(t, p, 2, 2)
	_, second := mustFetch(t, p, 2, 1)
	if first.LeavesNothing || !second.LeavesNothing {
		t.Errorf("LeavesNothing is %v before the end of the log, and %v at the end", first.LeavesNothing, second.LeavesNothing)
	}
}

func TestOneFetchSkipsInAllPartitions(t *testing.T) {
	forEachKind(t, groups["filter"], func(t *testing.T, d *database, p, _ process) {
		t.Helper()
		d.appendEvents(0, "A")
		mustFetch(t, p, 2, 0) // the process learns that its group skips events
		d.appendEvents(0, "ABC")
		d.appendEvents(1, "ABC")
		_, report := mustFetch(t, p, 2, 0)
		if report.Skipped != 6 || !report.LeavesNothing {
			t.Errorf("skipped %d of 6 events, and LeavesNothing is %v", report.Skipped, report.LeavesNothing)
		}
	})
}

func TestFetchDoesNotChaseAnotherProcess(t *testing.T) {
	forEachKind(t, groups["filter"], func(t *testing.T, d *database, p, other process) {
		t.Helper()
		d.appendEvents(0, "A")
		mustFetch(t, p, 2, 0) // the process learns that its group skips events
		d.appendEvents(0, "ABC")
		d.afterLoad = func() {
			mustFetch(t, other, 10, 0)
			d.appendEvents(0, "Da")
		}
		mustFetch(t, p, 10, 0)
		mustFetch(t, p, 10, 1) // as after the notification for the new events
	})
}
