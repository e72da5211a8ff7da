package delivery_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// appendDistinct appends n events whose keys no other event has.
func (h *history) appendDistinct(n int) {
	keys := make([]rune, n)
	for i := range keys {
		keys[i] = rune(0x10000 + len(h.entries))
		h.entries = append(h.entries, entry{key: string(keys[i])})
	}
	h.db.appendEvents(0, string(keys))
}

// redriveAll treats all events as dead letters, and redrives them in steps, as the client does.
func (h *history) redriveAll() {
	const step = 1000
	last := int64(len(h.entries))
	h.must(h.processes[0].Seek(h.Context(), "", "", []int64{last, 0}))
	for from := int64(1); from <= last; from += step {
		ranges := map[int][]store.Range{0: {{From: from, To: min(from+step-1, last)}}}
		_, err := h.processes[0].Repair(h.Context(), store.RepairRequest{Action: store.Redrive, Ranges: ranges})
		h.must(err)
	}
}

// handleBatch fetches and acknowledges events, and returns how many of them come after the given sequence.
func (h *history) handleBatch(most int, after int64) (earlier, later int) {
	deliveries, _, err := h.processes[1].fetch(h.Context(), most)
	h.must(err)
	h.must(h.processes[1].settle(h.Context(), store.Acknowledge, deliveries))
	for _, d := range deliveries {
		if d.Sequence > after {
			later++
		}
	}
	return len(deliveries) - later, later
}

// failBatch fetches events, and retries them after a second.
func (h *history) failBatch(most int) {
	deliveries, _, err := h.processes[0].fetch(h.Context(), most)
	h.must(err)
	var r store.SettleRequest
	for _, d := range deliveries {
		r.Settlements = append(r.Settlements, store.Settlement{Lease: d.Lease, Outcome: store.Retry, Delay: time.Second})
	}
	_, err = h.processes[0].Settle(h.Context(), r)
	h.must(err)
}

func TestLargeRedriveAgreesWithAModel(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		for seed := range uint64(tier.Size(6, 120)) {
			t.Run(fmt.Sprint(kind, "/", seed), func(t *testing.T) {
				t.Parallel()
				keys := []int{300, 8}[seed/3%2]
				h := newHistory(t, kind, orderings[seed%3], seed)
				h.appendEvents(500, keys)
				h.redriveAll()
				if h.ledger().CountRedriven() != 500 {
					t.Fatal("the redriven events are not in the ledger")
				}
				for range 150 {
					h.step(keys + 100)
					h.checkRows()
				}
				h.checkPending()
				h.finishAll()
			})
		}
	}
}

// The redrive has more events than a claim may otherwise leave waiting.
func TestLargeRedriveSharesFetchesWithoutRows(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const redriven = 2 * ledger.MaxBehind
	for _, config := range orderings[:3] {
		h := newHistory(t, "both", config, 1)
		h.appendDistinct(redriven)
		h.redriveAll()
		h.appendDistinct(700)
		for _, want := range [][2]int{{500, 500}, {800, 200}, {1000, 0}} {
			old, fresh := h.handleBatch(1000, redriven)
			if old != want[0] || fresh != want[1] {
				t.Errorf("%+v: a fetch has %d redriven and %d new events, want %v", config, old, fresh, want)
			}
		}
		for h.ledger().Len() > 0 {
			h.handleBatch(1000, redriven)
		}
		if h.db.rowsAdded > 0 || h.db.keysRead > 3*redriven { // the redrive reads each key once, and so do the fetches
			t.Errorf("%+v: the redrive has written %d rows and read %d keys", config, h.db.rowsAdded, h.db.keysRead)
		}
	}
}

// Many of the redriven events fail again, so the group has rows.
func TestLargeRedriveSharesFetchesWithRetries(t *testing.T) {
	t.Parallel()
	const redriven, failed = 3000, 400
	for _, config := range orderings[:3] {
		h := newHistory(t, "both", config, 1)
		h.appendDistinct(redriven)
		h.redriveAll()
		h.failBatch(failed)
		h.handleBatch(1, redriven) // parks the retries
		h.db.now = h.db.now.Add(time.Hour)
		h.appendDistinct(100)
		h.db.rowsAdded = 0
		h.db.rowsRead = 0
		deliveries, _, err := h.processes[1].fetch(t.Context(), 40)
		h.must(err)
		var retries, fresh int
		for _, d := range deliveries {
			if d.Attempt > 1 {
				retries++
			} else if d.Sequence > redriven {
				fresh++
			}
		}
		if len(deliveries) != 40 || retries != 10 || fresh != 20 {
			t.Errorf("%+v: of %d events, %d are retries and %d are new", config, len(deliveries), retries, fresh)
		}
		if h.db.rowsAdded > 0 || h.db.rowsRead > 200 {
			t.Errorf("%+v: the fetch has written %d rows and read %d", config, h.db.rowsAdded, h.db.rowsRead)
		}
	}
}

// The lanes at the front of the queue wait for the last redriven events, and the retry's lane is behind them.
func TestLanesBehindARedriveDoNotStarveOthers(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	const redriven, behind = 6000, 1100
	h := newHistory(t, "both", orderings[1], 1)
	h.appendDistinct(redriven)
	h.redriveAll()
	for _, e := range h.entries[redriven-behind:] {
		h.entries = append(h.entries, e)
		h.db.appendEvents(0, e.key)
	}
	for h.ledger().Rows().Count == 0 {
		h.handleBatch(100, redriven)
	}
	h.db.now = h.db.now.Add(time.Second)
	h.failBatch(2)
	for isRetried := false; !isRetried; {
		h.db.now = h.db.now.Add(2 * time.Second)
		deliveries, _, err := h.processes[0].fetch(t.Context(), 100)
		h.must(err)
		h.must(h.processes[0].settle(t.Context(), store.Acknowledge, deliveries))
		isRetried = slices.ContainsFunc(deliveries, func(d *rheo.Delivery) bool { return d.Attempt > 1 })
		if h.ledger().CountRedriven() < behind {
			t.Fatal("the retry has waited until the redrive has reached the other lanes' keys")
		}
	}
}

func TestRedriveIsParkedUnderALimitOrBeyondTheCap(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	limited := newHistory(t, "both", rheo.GroupConfig{Ordering: rheo.OrderingNone, MaxConcurrent: 5}, 1)
	limited.appendDistinct(200)
	limited.redriveAll()
	if rows := limited.ledger().Rows(); rows.Count != 200 || rows.PutOff > 0 {
		t.Errorf("under a limit, the rows are %+v", rows)
	}

	h := newHistory(t, "both", orderings[1], 1)
	h.appendDistinct(ledger.MaxRedriven + 2000)
	h.redriveAll()
	if n := h.ledger().CountRedriven(); n != ledger.MaxRedriven {
		t.Errorf("the ledger has %d redriven events", n)
	}
	h.appendDistinct(1)
	fresh := 0
	for range 4 { // so many keys are too much for one fetch's timeout
		h.db.keysRead = 0
		old, n := h.handleBatch(10, ledger.MaxRedriven+2000)
		fresh += n
		if old == 0 || h.db.keysRead > ledger.MaxRedriven/3 {
			t.Errorf("a fetch has read %d keys, and leased %d redriven events", h.db.keysRead, old)
		}
	}
	if fresh != 1 {
		t.Error("the new event has to wait")
	}
}
