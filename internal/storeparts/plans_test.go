package storeparts_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

var (
	now   = time.Date(2026, 11, 30, 12, 0, 0, 0, time.UTC)
	group = storeparts.Group{Partitions: 3}
)

// fetchEvents fetches the first n events of a partition that has ten.
func fetchEvents(l *ledger.Ledger, partition, n int) []*rheo.Delivery {
	f := storeparts.NewFetch(store.FetchRequest{Stream: "s", Group: "g", Consumer: "c", Max: n, LeaseDuration: time.Minute}, group, now)
	claimed := f.Apply(l, storeparts.PartitionLog{First: 1, Last: 10})
	f.Took(partition, claimed)
	return f.Deliveries(nil, partition, claimed.Spans, func(sequence int64, e *rheo.Event) {
		e.Stream, e.Partition, e.Sequence = "s", partition, sequence
	})
}

func TestLeaseIDsAreUnique(t *testing.T) {
	t.Parallel()
	seen := make(map[string]bool)
	for range 2 {
		for i, d := range fetchEvents(ledger.New(0), 1, 10) {
			if seen[d.Lease.ID] {
				t.Fatalf("the lease ID %s came twice", d.Lease.ID)
			}
			seen[d.Lease.ID] = true
			if d.Attempt != 1 || d.Group != "g" || d.Lease.Partition != 1 || d.Lease.Sequence != int64(i+1) || !d.Lease.ExpiresAt.Equal(now.Add(time.Minute)) {
				t.Errorf("delivery %+v", d)
			}
		}
	}
}

func TestFetchLimitsRunsByDefault(t *testing.T) {
	t.Parallel()
	const fetched = 2 * ledger.DefaultMaxRuns
	var separate []store.Range
	for sequence := int64(1); sequence < fetched; sequence += 2 {
		separate = append(separate, store.Range{From: sequence, To: sequence})
	}
	l := ledger.New(fetched)
	if _, err := storeparts.Repair(l, store.Replay, separate, fetched); err != nil {
		t.Fatal(err)
	}
	f := storeparts.NewFetch(store.FetchRequest{Max: fetched, LeaseDuration: time.Minute}, group, now)
	f.Apply(l, storeparts.PartitionLog{First: 1, Last: fetched + 10})
	if l.Cursor() != fetched {
		t.Errorf("a full ledger got %d new events", l.Cursor()-fetched)
	}
}

func TestSettleFindsEventByLease(t *testing.T) {
	t.Parallel()
	l := ledger.New(0)
	held := fetchEvents(l, 1, 4)
	changed := func(change func(*store.Lease)) store.Lease {
		lease := held[3].Lease
		change(&lease)
		return lease
	}
	cases := []struct {
		lease store.Lease
		want  error
	}{
		{held[1].Lease, nil},
		{held[1].Lease, rheo.ErrStaleLease}, // settled by the line before
		{fetchEvents(ledger.New(0), 1, 1)[0].Lease, rheo.ErrStaleLease},
		{fetchEvents(ledger.New(0), 7, 1)[0].Lease, rheo.ErrStaleLease},
		{changed(func(l *store.Lease) { l.Receipt = "1-3" }), store.ErrReceiptMismatch},
		{changed(func(l *store.Lease) { l.ID = "" }), rheo.ErrStaleLease},
		{changed(func(l *store.Lease) { l.ID = "nonsense-of-some-length" }), rheo.ErrStaleLease},
		{changed(func(l *store.Lease) { l.ID = l.ID[:len(l.ID)-1] + "x" }), rheo.ErrStaleLease},
		{held[0].Lease, nil},
	}
	var request store.SettleRequest
	for _, c := range cases {
		request.Settlements = append(request.Settlements, store.Settlement{Lease: c.lease, Outcome: store.Acknowledge})
	}
	settle := storeparts.NewSettle(request, group, now)
	if got := settle.Partitions(); !slices.Equal(got, []int{1}) {
		t.Fatalf("partitions %v", got)
	}
	if dead, changed := settle.Apply(1, l); len(dead) > 0 || !changed {
		t.Errorf("dead %v, changed %t", dead, changed)
	}
	for i, err := range settle.Results() {
		if !errors.Is(err, cases[i].want) {
			t.Errorf("settlement %d: %v, want %v", i, err, cases[i].want)
		}
	}
	if l.Frontier() != 2 {
		t.Errorf("frontier %d", l.Frontier())
	}
}

// A store applies a plan again if another writer was faster. Then the last result counts.
func TestPlansCanBeAppliedAgain(t *testing.T) {
	t.Parallel()
	l := ledger.New(0)
	d := fetchEvents(l, 0, 2)
	settle := storeparts.NewSettle(store.SettleRequest{Settlements: []store.Settlement{
		{Lease: d[0].Lease, Outcome: store.Reject, Reason: "no"},
	}}, group, now)
	renew := storeparts.NewRenew(store.RenewRequest{Leases: []store.Lease{d[0].Lease, d[1].Lease}, LeaseDuration: time.Hour}, group, now)

	finished := ledger.New(10)
	if _, changed := settle.Apply(0, finished); changed || !errors.Is(settle.Results()[0], rheo.ErrStaleLease) {
		t.Errorf("a settle after all events were finished: %v", settle.Results())
	}
	if renew.Apply(0, finished) || !errors.Is(renew.Results()[1], rheo.ErrStaleLease) {
		t.Errorf("a renewal after all events were finished: %v", renew.Results())
	}
	if !renew.Apply(0, l) || renew.Results()[1] != nil {
		t.Errorf("a renewal: %v", renew.Results())
	}
	if n := l.Count(now.Add(time.Hour - 1).UnixMicro()).InFlight; n != 2 {
		t.Errorf("%d events are in flight before the leases end, want 2", n)
	}
	dead, changed := settle.Apply(0, l)
	if !changed || settle.Results()[0] != nil || len(dead) != 1 || dead[0].Reason != "no" {
		t.Errorf("a settle: %v, dead %v", settle.Results(), dead)
	}
}

func TestFetchesStartAtDifferentPartitions(t *testing.T) {
	t.Parallel()
	for turn, want := range [][]int{{0, 1, 2}, {1, 2, 0}, {2, 0, 1}, {0, 1, 2}} {
		if got := storeparts.NewFetch(store.FetchRequest{Max: 1}, group, now).Order(uint64(turn)); !slices.Equal(got, want) {
			t.Errorf("turn %d: %v, want %v", turn, got, want)
		}
	}
	some := storeparts.NewFetch(store.FetchRequest{Max: 1, Partitions: []int{2, 0}}, group, now)
	if got := some.Order(1); !slices.Equal(got, []int{0, 2}) {
		t.Errorf("two partitions: %v", got)
	}
}

func TestReplayLeavesOutNewEvents(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		cursor, last int64
		ranges       []store.Range
		changed      []store.Range
		n            int64
	}{
		"finished events":         {10, 10, []store.Range{{From: 2, To: 4}, {From: 8, To: 8}}, []store.Range{{From: 2, To: 4}, {From: 8, To: 8}}, 4},
		"events not yet read":     {5, 10, []store.Range{{From: 2, To: 3}, {From: 5, To: 9}}, []store.Range{{From: 2, To: 3}, {From: 5, To: 5}}, 3},
		"events that don't exist": {10, 6, []store.Range{{From: 5, To: 9}}, []store.Range{{From: 5, To: 6}}, 2},
		"nothing":                 {5, 10, []store.Range{{From: 6, To: 9}}, nil, 0},
	} {
		l := ledger.New(c.cursor)
		repaired, err := storeparts.Repair(l, store.Replay, c.ranges, c.last)
		if err != nil || repaired.Count != c.n || !slices.Equal(repaired.Removed, c.changed) {
			t.Errorf("%s: %+v, %v; want %v, %d", name, repaired, err, c.changed, c.n)
		}
		if waiting := l.Count(now.UnixMicro()).Waiting; waiting != c.n {
			t.Errorf("%s: %d events wait, want %d", name, waiting, c.n)
		}
	}
}

func TestReplayRefusesTooManySeparateEvents(t *testing.T) {
	t.Parallel()
	l := ledger.New(100_000)
	var ranges []store.Range
	for sequence := int64(1); len(ranges) <= ledger.DefaultMaxRuns; sequence += 2 {
		ranges = append(ranges, store.Range{From: sequence, To: sequence})
	}
	if _, err := storeparts.Repair(l, store.Replay, ranges, 100_000); !errors.Is(err, rheo.ErrInvalid) {
		t.Errorf("the error is %v, want ErrInvalid", err)
	}
	if l.Frontier() != 100_000 {
		t.Error("a refused replay has changed the ledger")
	}
	if repaired, err := storeparts.Repair(l, store.Replay, ranges[1:], 100_000); err != nil || repaired.Count != ledger.DefaultMaxRuns {
		t.Errorf("one event less: %+v, %v", repaired, err)
	}
}

func TestRedrivenEventsFormOneRun(t *testing.T) {
	t.Parallel()
	l := ledger.New(100)
	for sequence := int64(1); sequence <= 100; sequence++ {
		if _, err := storeparts.Repair(l, store.Redrive, []store.Range{{From: sequence, To: sequence}}, 100); err != nil {
			t.Fatal(err)
		}
	}
	if waiting := l.Count(now.UnixMicro()).Waiting; waiting != 100 || l.Len() != 1 {
		t.Errorf("%d events wait in %d runs, want 100 in 1", waiting, l.Len())
	}
	if n := l.RetryNow([]ledger.Range{{From: 1, To: 100}}); n != 0 {
		t.Errorf("RetryNow has counted %d redriven events, which were already due", n)
	}
}

func TestRanges(t *testing.T) {
	t.Parallel()
	ranges := storeparts.RangesOf([]int64{1, 2, 3, 7, 9, 10})
	if !slices.Equal(ranges, []store.Range{{From: 1, To: 3}, {From: 7, To: 7}, {From: 9, To: 10}}) {
		t.Errorf("ranges %v", ranges)
	}
	for sequence := range int64(12) {
		want := slices.Contains([]int64{1, 2, 3, 7, 9, 10}, sequence)
		if storeparts.InRanges(ranges, sequence) != want {
			t.Errorf("sequence %d: in the ranges is %t, want %t", sequence, !want, want)
		}
	}
	if storeparts.RangesOf(nil) != nil || storeparts.InRanges(nil, 1) {
		t.Error("no sequences have ranges")
	}
}
