package delivery_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

const longLease = 10_000 * time.Hour

var orderings = []rheo.GroupConfig{
	{Ordering: rheo.OrderingNone}, {Ordering: rheo.OrderingKey}, {Ordering: rheo.OrderingNone, MaxPerKey: 2}, {Ordering: rheo.OrderingPartition},
}

// entry has the state of an event in the model.
type entry struct {
	key              string
	attempts         int
	due              time.Time
	lease            *rheo.Delivery
	isDone, isStruck bool
}

// history compares two processes with a model that has an entry for each event of partition 0.
type history struct {
	*testing.T
	*rand.Rand
	db        *database
	config    rheo.GroupConfig
	processes [2]process
	entries   []entry

	keylessPercent int // of the appended events
}

func TestWaitingRowsAgreeWithAModel(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		for seed := range uint64(6) {
			t.Run(fmt.Sprint(kind, "/", seed), func(t *testing.T) {
				t.Parallel()
				h := newHistory(t, kind, orderings[seed%3], seed)
				h.appendEvents(100, 100)
				h.fetch(0, 100)
				h.settle(100, store.Release)
				h.fetch(1, 1)
				if h.ledger().Rows().Count == 0 {
					t.Fatal("no event waits in a row")
				}
				for range 150 {
					h.step(1 + 100*int(seed/3%2) + int(seed%4))
					h.checkRows()
				}
				h.checkPending()
				h.finishAll()
			})
		}
	}
}

func newHistory(t *testing.T, kind string, config rheo.GroupConfig, seed uint64) *history {
	t.Helper()
	h := &history{T: t, Rand: rand.New(rand.NewPCG(seed, 1)), db: newDatabase(config)}
	h.processes = [2]process{newProcess(h.db, kind), newProcess(h.db, kind)}
	h.setConfig(config)
	return h
}

func (h *history) must(err error) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
}

func (h *history) setConfig(config rheo.GroupConfig) {
	config.MaxAttempts = 1000
	h.config, h.db.config = config, delivery.EncodeConfig(config, storekit.Pause{})
	h.must(h.processes[0].RewriteLedgers(h.Context(), "", ""))
}

func (h *history) appendEvents(n, keys int) {
	var letters strings.Builder
	for range n {
		key := string(rune(0x100 + h.IntN(keys)))
		if h.keylessPercent > 0 && h.IntN(100) < h.keylessPercent {
			key = noKey
		}
		letters.WriteString(key)
		h.entries = append(h.entries, entry{key: key})
	}
	h.db.appendEvents(0, letters.String())
}

func (h *history) step(keys int) {
	switch n := h.IntN(100); {
	case n < 10:
		h.appendEvents(1+h.IntN(30), keys)
	case n < 45:
		h.fetchWithFaults()
	case n < 72:
		h.settle(h.IntN(20), store.Acknowledge, store.Retry, store.Release)
	case n < 86:
		h.db.now = h.db.now.Add(time.Duration(h.IntN(15)) * time.Second)
	case n < 93:
		h.repair([]store.RepairAction{store.Replay, store.RetryNow, store.GiveUp}[h.IntN(3)])
	case n < 96:
		h.checkPending()
	case n < 97:
		h.expireLeases()
	default:
		h.settle(len(h.entries), store.Retry)
		h.setConfig(orderings[h.IntN(len(orderings))])
	}
}

// expireLeases makes no suspects.
func (h *history) expireLeases() {
	if slices.ContainsFunc(h.entries, func(e entry) bool { return e.isStruck }) {
		return
	}
	h.db.now = h.db.now.Add(longLease)
	for i := range h.entries {
		h.entries[i].isStruck, h.entries[i].lease = h.entries[i].lease != nil, nil
	}
}

// fetchWithFaults lets a read of rows fail, or the other process fetch in between.
func (h *history) fetchWithFaults() {
	p := h.IntN(2)
	h.db.failsRows = h.IntN(10) == 0
	h.db.faultAt, h.db.fault = h.db.calls+1+h.IntN(8), func(*database) {
		if !slices.ContainsFunc(slices.Collect(h.ledger().All()), h.isUnknownLease) {
			h.fetch(1-p, 1+h.IntN(10))
		}
	}
	h.fetch(p, 1+h.IntN(1+h.IntN(30)))
	h.db.faultAt, h.db.failsRows = 0, false
}

// isUnknownLease is true while a fetch has written and not returned. The model could not tell which of two fetches was first.
func (h *history) isUnknownLease(r ledger.Run) bool {
	return r.State == ledger.Leased && h.entries[r.From-1].lease == nil
}

func (h *history) fetch(p, most int) (hasResult bool) {
	deliveries, report, err := h.processes[p].Fetch(h.Context(), store.FetchRequest{Max: most, LeaseDuration: longLease})
	if errors.Is(err, errBefore) {
		return true
	}
	h.must(err)
	own := make(map[int]bool)
	for _, d := range deliveries {
		i := int(d.Sequence - 1)
		if e := &h.entries[i]; !h.mayLease(i, own) || d.Attempt != e.attempts+1 || len(deliveries) > most {
			h.Fatalf("%+v: event %d came with attempt %d; the model has %+v", h.config, d.Sequence, d.Attempt, e)
		}
		h.entries[i].lease, own[i] = d, true
	}
	for i := 0; i < len(h.entries) && len(deliveries) == 0 && report.Skipped == 0; i++ {
		if h.mayLease(i, nil) {
			h.Fatalf("%+v: a fetch of %d has left event %d: %+v", h.config, most, i+1, h.entries[i])
		}
	}
	return len(deliveries) > 0 || report.Skipped > 0
}

// mayLease reports whether a fetch that has some events may also have this one.
func (h *history) mayLease(i int, own map[int]bool) bool {
	e, leases := &h.entries[i], 0
	if e.isDone || e.lease != nil || e.due.After(h.db.now) {
		return false
	}
	if e.key == noKey && h.config.Ordering != rheo.OrderingPartition {
		return true
	}
	for j := range h.entries {
		other := &h.entries[j]
		if other.isDone || other.key != e.key && h.config.Ordering != rheo.OrderingPartition {
			continue
		}
		if h.config.Ordering != rheo.OrderingNone && !own[j] && (j < i || other.lease != nil) {
			return false
		}
		if other.lease != nil {
			leases++
		}
	}
	return h.config.MaxPerKey == 0 || leases < h.config.MaxPerKey
}

func (h *history) settle(n int, outcomes ...store.Outcome) {
	var r store.SettleRequest
	for _, i := range h.Perm(len(h.entries)) {
		if e := &h.entries[i]; e.lease != nil && len(r.Settlements) < n {
			s := store.Settlement{Lease: e.lease.Lease, Outcome: outcomes[h.IntN(len(outcomes))], Delay: time.Duration(h.IntN(10)) * 20 * time.Second}
			e.lease, e.due, e.isDone = nil, h.db.now.Add(s.Delay), s.Outcome == store.Acknowledge
			if e.isStruck = e.isStruck && s.Outcome == store.Release; s.Outcome == store.Retry {
				e.attempts++
			}
			r.Settlements = append(r.Settlements, s)
		}
	}
	results, err := h.processes[h.IntN(2)].Settle(h.Context(), r)
	h.must(errors.Join(append(results, err)...))
}

func (h *history) repair(action store.RepairAction) {
	var ranges []store.Range
	l, from := h.ledger(), h.IntN(len(h.entries))
	for i := from; i < min(from+40, int(l.Cursor())); i++ {
		e := &h.entries[i]
		if h.IntN(3) == 0 || e.isStruck {
			continue
		}
		switch ranges = store.ExtendRanges(ranges, int64(i+1)); {
		case action == store.Replay:
			*e = entry{key: e.key}
		case action == store.GiveUp && e.lease == nil:
			e.isDone = true
		case action == store.RetryNow && e.attempts > 0:
			e.due = time.Time{}
		}
	}
	_, err := h.processes[h.IntN(2)].Repair(h.Context(), store.RepairRequest{Action: action, Ranges: map[int][]store.Range{0: ranges}})
	h.must(err)
}

func (h *history) ledger() *ledger.Ledger {
	c, err := delivery.NewChange(h.db.rows[0])
	h.must(err)
	return c.Ledger
}

func (h *history) checkPending() {
	var got, want []string
	for i, e := range h.entries[:h.ledger().Cursor()] {
		if !e.isDone {
			want = append(want, fmt.Sprint(i+1, ":", e.attempts))
		}
	}
	for r, isFull := (store.PendingRequest{Limit: 50}), true; isFull; {
		page, err := h.processes[0].Pending(h.Context(), r)
		h.must(err)
		for _, e := range page {
			got, r.AfterSequence = append(got, fmt.Sprint(e.Sequence, ":", e.Attempts)), e.Sequence
		}
		isFull = len(page) == r.Limit
	}
	if !slices.Equal(got, want) {
		h.Fatalf("pending: %v, want %v", got, want)
	}
}

// checkRows checks the frontier, the summary of the rows, and that the first row of each lane is its only head.
func (h *history) checkRows() {
	l := h.ledger()
	sum, counted, hasHead := l.Rows(), ledger.Rows{}, make(map[int64]bool)
	for _, r := range slices.SortedStableFunc(slices.Values(h.db.waiting[0].rows), byRank) {
		if hasHead[r.Lane] == (r.Turn != 0) || r.Turn != 0 && r.Turn < max(sum.Due, r.Due) || l.IsOpen(r.From) || l.IsOpen(r.To) {
			h.Fatalf("row %+v does not fit %+v", r, sum)
		}
		hasHead[r.Lane] = true
		countRow(&counted, &r)
	}
	if counted.Count != sum.Count || counted.Failed != sum.Failed || counted.PutOff != sum.PutOff || counted.Floor != sum.Floor {
		h.Fatalf("the ledger says %+v, and the rows are %+v", sum, counted)
	}
	if first := slices.IndexFunc(h.entries, func(e entry) bool { return !e.isDone }); first >= 0 && l.Frontier() != int64(first) {
		h.Fatalf("the frontier is %d, want %d", l.Frontier(), first)
	}
}

func countRow(sum *ledger.Rows, r *waiting.Row) {
	n := r.To - r.From + 1
	if sum.Count += n; sum.Floor == 0 || r.From < sum.Floor {
		sum.Floor = r.From
	}
	if r.Attempt > 0 {
		sum.Failed += n
	} else if r.Due != 0 {
		sum.PutOff += n
	}
}

func (h *history) finishAll() {
	h.db.now = h.db.now.Add(time.Hour)
	for hasResult := true; hasResult; hasResult = h.fetch(0, 50) {
		h.settle(len(h.entries), store.Acknowledge)
	}
	if l := h.ledger(); l.Frontier() != int64(len(h.entries)) || len(h.db.waiting[0].rows) > 0 {
		h.Fatalf("the frontier is %d of %d, and %d rows are left", l.Frontier(), len(h.entries), len(h.db.waiting[0].rows))
	}
}

func TestWaitingRowsCostOtherEventsNothing(t *testing.T) {
	t.Parallel()
	for _, config := range orderings[:3] {
		h := newHistory(t, "late", config, 1)
		handleOne := func() (calls int) {
			h.db.appendEvents(0, "a")
			before := h.db.calls
			deliveries, _, err := h.processes[0].fetch(t.Context(), 1)
			h.must(errors.Join(err, h.processes[0].settle(t.Context(), store.Acknowledge, deliveries)))
			if len(deliveries) != 1 || deliveries[0].Key != "a" {
				t.Fatalf("%+v: got %v", config, deliveries)
			}
			return h.db.calls - before
		}
		handleOne()
		want := handleOne()
		h.db.appendEvents(0, strings.Repeat("xy", 1500))
		for hasResult := true; hasResult; {
			deliveries, report, err := h.processes[0].Fetch(t.Context(), store.FetchRequest{Max: 500, LeaseDuration: longLease})
			h.must(err)
			var r store.SettleRequest
			for i := 0; i < len(deliveries) && config.MaxPerKey == 0; i++ {
				r.Settlements = append(r.Settlements, store.Settlement{Lease: deliveries[i].Lease, Outcome: store.Retry, Delay: time.Hour})
			}
			_, err = h.processes[0].Settle(t.Context(), r)
			h.must(err)
			hasResult = len(deliveries) > 0 || report.Skipped > 0
		}
		handleOne()
		handleOne()
		if got, size := handleOne(), len(h.db.rows[0].Encoded); got != want || size > 100 {
			t.Errorf("%+v: an event takes %d calls and a ledger of %d bytes; with nothing waiting it took %d calls", config, got, size, want)
		}
	}
}

// A copy of a group replays its waiting events page by page.
// A fetch reads only as many keys as it wants events, unless it has just met a flood.
func TestFewFetchesGetPastAFlood(t *testing.T) {
	t.Parallel()
	h := newHistory(t, "late", rheo.GroupConfig{Ordering: rheo.OrderingKey}, 1)
	h.db.appendEvents(0, strings.Repeat("a", 30_000)+"b")
	fetches := 0
	for isPast := false; !isPast && fetches < 1000; fetches++ {
		deliveries, _, err := h.processes[0].Fetch(t.Context(), store.FetchRequest{Max: 10, LeaseDuration: longLease})
		h.must(err)
		isPast = len(deliveries) == 1 && deliveries[0].Key == "b"
	}
	if fetches > 300 {
		t.Errorf("%d fetches were needed to get past 30,000 events", fetches)
	}
}

func TestReplaysAddUpToMoreRunsThanALedgerHas(t *testing.T) {
	t.Parallel()
	const pages, size = 3, ledger.DefaultMaxRuns / 2
	h := newHistory(t, "locker", orderings[1], 1)
	h.db.appendEvents(0, strings.Repeat("ab", pages*size))
	h.must(h.processes[0].Seek(t.Context(), "", "", []int64{2 * pages * size, 0}))
	for page := range int64(pages) {
		var ranges []store.Range
		for i := range int64(size) {
			ranges = store.ExtendRanges(ranges, 2*(page*size+i+1))
		}
		_, err := h.processes[0].Repair(t.Context(), store.RepairRequest{Action: store.Replay, Ranges: map[int][]store.Range{0: ranges}})
		h.must(err)
	}
	deliveries, _, err := h.processes[1].fetch(t.Context(), 2)
	h.must(err)
	if n := h.ledger().Count(0); n.InFlight+n.Waiting != pages*size || len(deliveries) != 2 || deliveries[0].Sequence != 2 || deliveries[1].Sequence != 4 {
		t.Errorf("the ledger has %+v, and a fetch has returned %v", n, deliveries)
	}
}

func TestLanesTakeTurns(t *testing.T) {
	t.Parallel()
	h := newHistory(t, "both", orderings[0], 1)
	h.db.appendEvents(0, strings.Repeat("a", 200)+"bbbccc")
	p := h.processes[0]
	deliveries, _, err := p.fetch(t.Context(), 206)
	h.must(err)
	var r store.SettleRequest
	for _, d := range deliveries {
		r.Settlements = append(r.Settlements, store.Settlement{Lease: d.Lease, Outcome: store.Retry, Delay: time.Second})
	}
	_, err = p.Settle(t.Context(), r)
	h.must(err)
	var keys strings.Builder
	for _, most := range []int{1, 1, 1, 3, 7} {
		h.db.now = h.db.now.Add(2 * time.Second)
		deliveries, _, err := p.fetch(t.Context(), most)
		h.must(err)
		for _, d := range deliveries {
			keys.WriteString(d.Key)
		}
		keys.WriteString(" ")
	}
	if want := "a b c abc aaaaabc "; keys.String() != want {
		t.Errorf("the fetches have returned %q, want %q", keys.String(), want)
	}
}

// The keys alternate, so each event has a row of its own. After each event, its key is closed for a second, as under a rate.
func TestEventsOfLimitedKeysAreWrittenThreeTimes(t *testing.T) {
	t.Parallel()
	const each = 200
	for _, config := range orderings[:3] {
		h := newHistory(t, "both", config, 1)
		h.db.appendEvents(0, strings.Repeat("ab", each))
		fetch := func(p process, closed map[string]int64, want int) {
			deliveries, _, err := p.Fetch(t.Context(), store.FetchRequest{
				Max: 10, LeaseDuration: longLease, StoredFilter: true, Turns: &store.Turns{New: 2 * each, PerKey: 1, Closed: closed},
			})
			h.must(err)
			if len(deliveries) != want {
				t.Fatalf("%+v: a fetch has returned %d events, want %d", config, len(deliveries), want)
			}
			h.must(p.settle(t.Context(), store.Acknowledge, deliveries))
		}
		for range each {
			fetch(h.processes[0], nil, 2)
			until := h.db.now.Add(time.Second).UnixMicro()
			for try := range 4 {
				h.db.now = h.db.now.Add(time.Millisecond)
				fetch(h.processes[try%2], map[string]int64{"a": until, "b": until}, 0)
			}
			h.db.now = h.db.now.Add(time.Second)
		}
		if h.db.rowsAdded == 0 || h.db.rowsAdded > 3*2*each {
			t.Errorf("%+v: %d rows were written for %d events", config, h.db.rowsAdded, 2*each)
		}
	}
}

func TestTakingFromLanesReadsFewRows(t *testing.T) {
	t.Parallel()
	h := newHistory(t, "both", orderings[0], 1)
	h.appendEvents(3000, 1000)
	deliveries, _, err := h.processes[0].fetch(t.Context(), 3000)
	h.must(err)
	for _, d := range deliveries {
		h.entries[d.Sequence-1].lease = d
	}
	h.settle(3000, store.Retry)
	h.fetch(0, 1)
	h.db.now, h.db.rowsRead = h.db.now.Add(time.Hour), 0
	h.fetch(1, 10)
	if h.db.rowsRead == 0 || h.db.rowsRead > 100 {
		t.Errorf("a fetch of 10 events has read %d rows", h.db.rowsRead)
	}
}
