package waiting_test

import (
	"context"
	"slices"
	"testing"

	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/waiting"
)

// ratedPartition is a partition of a group with a rate per key.
type ratedPartition struct {
	ledger *ledger.Ledger
	rows   waiting.Index
	memory waiting.Memory
	keyOf  func(sequence int64) uint64
}

const fetchTime = 1_800_000_000_000_000

// newReplayedPartition returns a partition whose events are all in the ledger, and due.
func newReplayedPartition(events int64, keyOf func(sequence int64) uint64) *ratedPartition {
	l := ledger.New(events)
	l.Reopen(1, events)
	return &ratedPartition{ledger: l, keyOf: keyOf}
}

func (p *ratedPartition) readKeys(_ context.Context, ranges []ledger.Range, receive func(int64, uint64)) error {
	for _, r := range ranges {
		for sequence := r.From; sequence <= r.To; sequence++ {
			receive(sequence, p.keyOf(sequence))
		}
	}
	return nil
}

// fetch returns the leased sequences, and whether the consumer should fetch again at once.
func (p *ratedPartition) fetch(t *testing.T, slots int, closed map[int64]int64) (leased []int64, hasMore bool) {
	t.Helper()
	claim := ledger.Claim{ID: 1, Now: fetchTime, Expires: fetchTime + 1, Max: slots, First: 1, High: p.ledger.Cursor()}
	storage := waiting.Storage{Source: &p.rows, Memory: &p.memory, ReadKeys: p.readKeys, Turns: &waiting.Turns{New: 100, PerKey: 1, Closed: closed}}
	claimed, w, err := waiting.Claim(t.Context(), p.ledger, claim, storage)
	if err != nil {
		t.Fatal(err)
	}
	p.rows.Apply(w)
	for _, span := range claimed.Spans {
		for sequence := span.From; sequence <= span.To; sequence++ {
			leased = append(leased, sequence)
		}
	}
	return leased, claimed.Moved > 0
}

func TestNothingIsLeasedUntilALargeReplayIsInLanes(t *testing.T) {
	t.Parallel()
	const events = ledger.MaxBehind + 500 // more than one fetch parks; only the last has the key 2
	p := newReplayedPartition(events, func(sequence int64) uint64 { return uint64(1 + sequence/events) })
	if leased, hasMore := p.fetch(t, 10, nil); len(leased) > 0 || !hasMore {
		t.Fatalf("the first fetch has leased %v; fetch again: %t", leased, hasMore)
	}
	if leased, _ := p.fetch(t, 10, nil); !slices.Equal(leased, []int64{1, events}) {
		t.Errorf("the second fetch has leased %v, want the first event of each key", leased)
	}
}

func TestOpenLanesGoesThroughAllPages(t *testing.T) {
	t.Parallel()
	const keys = 2500
	p := newReplayedPartition(keys, func(sequence int64) uint64 { return uint64(sequence) })
	closed := make(map[int64]int64)
	for key := range int64(keys) {
		closed[key+1] = fetchTime + 1_000_000 // the same turn on each page
	}
	if leased, _ := p.fetch(t, keys, closed); len(leased) > 0 {
		t.Fatalf("%d events of closed lanes were leased", len(leased))
	}
	total := int64(0)
	for from := int64(1); from != 0; {
		w, opened, next, err := waiting.OpenLanes(t.Context(), p.ledger, &p.rows, nil, from, fetchTime)
		if err != nil {
			t.Fatal(err)
		}
		p.rows.Apply(w)
		total += opened
		from = next
	}
	if leased, _ := p.fetch(t, keys, nil); total != keys || len(leased) != keys {
		t.Errorf("%d lanes were opened and %d events leased, want %d", total, len(leased), keys)
	}
}
