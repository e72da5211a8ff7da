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
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
)

// joinOthers lets so many other processes lease an event each, and then p. Their keys are the letters from "m" on.
func joinOthers(t *testing.T, d *database, p process, others int) store.FetchReport {
	t.Helper()
	for i := range rune(others) {
		d.appendEvents(0, string('m'+i))
		r := store.FetchRequest{Consumer: fmt.Sprint("other-", i), Max: 1, LeaseDuration: leaseDuration}
		if deliveries, _, err := newProcess(d, "both").Fetch(t.Context(), r); len(deliveries) != 1 {
			t.Fatalf("fetched %d events, %v", len(deliveries), err)
		}
	}
	d.appendEvents(0, "l")
	_, report := mustFetch(t, p, 1, 1)
	return report
}

func TestFetchReportsOthersAndBacklog(t *testing.T) {
	for _, c := range []struct {
		name       string
		keys       string
		max, want  int
		hasBacklog bool
	}{
		{"a burst", strings.Repeat("a", 150), 1, 1, false},
		{"a backlog", strings.Repeat("a", 300), 1, 1, true},
		{"events behind a busy key", strings.Repeat("m", 300) + "a", 400, 1, false},
	} {
		d := newDatabase(groups["key"])
		p := newProcess(d, "late")
		joinOthers(t, d, p, 5)
		d.appendEvents(0, c.keys)
		_, report := mustFetch(t, p, c.max, c.want)
		if report.Others != 5 || !report.IsShared || report.HasBacklog != c.hasBacklog || report.IsCaughtUp == c.hasBacklog || report.HasHotKeys != report.KeyWaits {
			t.Errorf("%s: the report is %+v", c.name, report)
		}
	}
}

func TestLoneProcessReportsNoOthers(t *testing.T) {
	d := newDatabase(groups["none"])
	p := newProcess(d, "late")
	d.appendEvents(0, strings.Repeat("a", 300))
	for range 3 {
		if _, report := mustFetch(t, p, 1, 1); report.IsShared || report.Others > 0 || report.HasBacklog || report.IsCaughtUp {
			t.Errorf("the report is %+v", report)
		}
	}
}

// Another process takes the first events after the fetch has read the log.
func TestFetchReadsTheLogOnce(t *testing.T) {
	for kind, wantCalls := range map[string]int{"late": 1, "swapper": 2} {
		d := newDatabase(groups["filter"])
		p := newProcess(d, kind)
		joinOthers(t, d, p, 5)
		d.appendEvents(0, "aXbcYdefZgh")
		d.faultAt = d.calls + 4 // after the poll, the matches and the keys
		d.fault = func(d *database) {
			mustFetch(t, newProcess(d, "locker"), 3, 3)
			d.faultAt = 0
			d.calls = 0
			d.keysRead = 0
		}
		mustFetch(t, p, 3, 3)
		if d.keysRead > 0 || d.calls != wantCalls {
			t.Errorf("%s: after it has read the ledger again, the fetch has made %d calls and read %d keys", kind, d.calls, d.keysRead)
		}
	}
}

// A failover replaces events between two steps of a fetch.
func TestReusedKeysAreCheckedAfterAFailover(t *testing.T) {
	for _, kind := range []string{"late", "swapper"} {
		t.Run(kind+"/leases", func(t *testing.T) {
			d := newDatabase(groups["key"])
			p := newProcess(d, kind)
			joinOthers(t, d, p, 5)
			d.appendEvents(0, "abc")
			d.faultAt = d.calls + 3 // after the poll and the keys
			d.fault = func(d *database) {
				d.goBack(1)
				d.appendEvents(0, "bbc") // the second event keeps its key, which is now busy
				mustFetch(t, newProcess(d, "locker"), 1, 1)
			}
			mustFetch(t, p, 1, 0)
			if deliveries, _ := mustFetch(t, p, 2, 1); deliveries[0].Key != "c" {
				t.Errorf("fetched %+v", deliveries[0])
			}
		})
		t.Run(kind+"/rows", func(t *testing.T) {
			h := newHistory(t, kind, groups["key"], 1)
			h.parkEvents(strings.Repeat("xy", 100))
			p := h.processes[0]
			d := h.db
			d.appendEvents(0, "mnop")
			for range 3 {
				mustFetch(t, newProcess(d, kind), 1, 1)
			}
			mustFetch(t, p, 1, 1)
			d.appendEvents(0, "x") // it would wait for an hour
			d.faultAt = d.calls + 3
			d.fault = func(d *database) {
				d.goBack(1)
				d.appendEvents(0, "a")
			}
			mustFetch(t, p, 1, 1)
		})
	}
}

// hangingStorage answers reads, and no write.
type hangingStorage struct {
	swapper
	hangs *bool
}

func (s hangingStorage) Swap(ctx context.Context, w *delivery.Write) error {
	if *s.hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	return s.swapper.Swap(ctx, w)
}

func TestHangingStoreIsNotBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDatabase(rheo.GroupConfig{})
		hangs := false
		p := newProcessOn(d, hangingStorage{swapper{d}, &hangs}, delivery.Options{})
		joinOthers(t, d, p, 5)
		d.appendEvents(0, "abc")
		hangs = true
		for _, otherWrites := range []bool{false, true, false} {
			if otherWrites {
				mustFetch(t, newProcess(d, "both"), 1, 1)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, _, err := p.fetch(ctx, 1)
			cancel()
			if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, errkind.ErrBusy) != otherWrites {
				t.Errorf("another process writes: %v; the fetch returns %v", otherWrites, err)
			}
		}
	})
}

// lockedStorage answers reads, but its writes wait for a lock that is never released.
type lockedStorage struct {
	both
	isLocked *bool
}

func (s lockedStorage) Swap(ctx context.Context, w *delivery.Write) error {
	return hangingStorage{swapper(s.locker), s.isLocked}.Swap(ctx, w)
}

// A settlement waits for the ledger of partition 0, while another process writes only that of partition 1.
func TestWritesInOtherPartitionsShowThatTheStoreIsBusy(t *testing.T) {
	for _, otherWrites := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			d := newDatabase(rheo.GroupConfig{})
			isLocked := false
			p := newProcessOn(d, lockedStorage{both{locker{d}}, &isLocked}, delivery.Options{})
			d.appendEvents(0, "a")
			deliveries, _ := mustFetch(t, p, 1, 1)
			isLocked = true
			if otherWrites {
				d.afterLoad = func() {
					d.appendEvents(1, "b")
					mustFetch(t, newProcess(d, "locker"), 1, 1)
				}
			}
			ctx, cancel := context.WithTimeout(t.Context(), 4500*time.Millisecond)
			defer cancel()
			err := p.settle(ctx, store.Acknowledge, deliveries)
			if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, errkind.ErrBusy) != otherWrites {
				t.Errorf("another process writes: %v; the settlement returns %v", otherWrites, err)
			}
		})
	}
}

// guardedLoads lets a test change the database while the engine watches the ledgers from another goroutine.
type guardedLoads struct {
	hangingStorage
	mu *sync.Mutex
}

func (g guardedLoads) Load(ctx context.Context, q *delivery.Query) (delivery.Snapshot, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.hangingStorage.Load(ctx, q)
}

// A storage without locks can make a swap wait too, while other processes' writes are committing.
func TestWaitingSwapSeesThatTheStoreIsBusy(t *testing.T) {
	for _, otherWrites := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			d := newDatabase(rheo.GroupConfig{})
			hangs := false
			var mu sync.Mutex
			p := newProcessOn(d, guardedLoads{hangingStorage{swapper{d}, &hangs}, &mu}, delivery.Options{})
			d.appendEvents(0, "ab")
			deliveries, _ := mustFetch(t, p, 1, 1)
			hangs = true
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			result := make(chan error, 1)
			go func() { result <- p.settle(ctx, store.Acknowledge, deliveries) }()
			synctest.Wait()
			if otherWrites {
				mu.Lock()
				mustFetch(t, newProcess(d, "swapper"), 1, 1)
				mu.Unlock()
			}
			err := <-result
			if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, errkind.ErrBusy) != otherWrites {
				t.Errorf("another process writes: %v; the settlement returns %v", otherWrites, err)
			}
		})
	}
}

// The leases of five processes have just expired when a sixth gets the ledger, after a wait of over a second.
func TestGracePeriodEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDatabase(groups["none"])
		p := newProcess(d, "swapper")
		joinOthers(t, d, p, 5)
		d.appendEvents(0, "a")
		d.now = d.now.Add(leaseDuration + time.Second)
		faults["conflicts"](d)
		d.afterLoad = func() { time.Sleep(1500 * time.Millisecond) }
		deliveries, _ := mustFetch(t, p, 10, 1)
		if got := deliveries[0]; got.Key != "a" || !got.Lease.ExpiresAt.Equal(d.now.Add(leaseDuration)) {
			t.Errorf("at %v, the fetch returns %+v", d.now, got)
		}
		d.now = d.now.Add(20 * time.Second)
		mustFetch(t, p, 10, 6)
	})
}
