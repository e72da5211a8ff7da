package waiting

import (
	"cmp"
	"context"
	"slices"
	"sync"
)

// An in-memory store has no database to sort its waiting rows, so Index keeps them in the three orders that Source
// (rows.go) needs:
//
//   - all: by To, the row's last sequence.
//   - inLane: by lane, and then by position within the lane.
//   - heads: only each lane's first row, by the time at which the lane is next served.
//
// These must match the orders that Source documents, which the SQL stores implement as indexes. memstore's conformance
// tests run on an Index.

// Index is a [Source] in memory, for the rows of one ledger. The zero value is empty. It is safe for concurrent use.
type Index struct {
	mu                 sync.RWMutex
	set                int64      // the set that the rows belong to; reads of any other set return nothing
	all, heads, inLane sortedRows // all three point to the same immutable rows
}

func bySequence(a, b *Row) int { return compareSequences(*a, *b) }
func byTurn(a, b *Row) int     { return compareTurns(*a, *b) }
func byLane(a, b *Row) int     { return cmp.Or(cmp.Compare(a.Lane, b.Lane), compareInLane(*a, *b)) }

// Apply stores a write, which may be nil. If the write belongs to a new set, as it does after a seek, the index first
// discards all of its rows.
func (x *Index) Apply(w *Write) {
	if w == nil {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if w.Set != x.set {
		x.set = w.Set
		x.all = nil
		x.heads = nil
		x.inLane = nil
	}
	for i := range w.Remove {
		x.all.remove(&w.Remove[i], bySequence)
		x.heads.remove(&w.Remove[i], byTurn)
		x.inLane.remove(&w.Remove[i], byLane)
	}
	for _, r := range w.Add {
		x.all.add(&r, bySequence)
		x.inLane.add(&r, byLane)
		if r.isHead() {
			x.heads.add(&r, byTurn)
		}
	}
}

// Rows implements [Source].
func (x *Index) Rows(_ context.Context, set, from int64, limit int) ([]Row, error) {
	return x.readFirst(set, &x.all, &Row{To: from}, bySequence, limit), nil
}

// Heads implements [Source].
func (x *Index) Heads(_ context.Context, set, from int64, limit int) ([]Row, error) {
	return x.readFirst(set, &x.heads, &Row{Turn: from}, byTurn, limit), nil
}

// Lanes implements [Source].
func (x *Index) Lanes(ctx context.Context, set int64, lanes []int64, limit int) ([]Row, error) {
	return x.LanesFrom(ctx, set, lanes, 0, limit)
}

// LanesFrom is like Lanes, but skips the rows whose Rank is below rank; see [Source].
func (x *Index) LanesFrom(_ context.Context, set int64, lanes []int64, rank int64, limit int) (rows []Row, err error) {
	for _, lane := range lanes {
		found := x.readFirst(set, &x.inLane, &Row{Lane: lane, Rank: rank}, byLane, limit) // may run on into later lanes
		rows = append(rows, slices.DeleteFunc(found, func(r Row) bool { return r.Lane != lane })...)
	}
	return rows, nil
}

// readFirst returns up to limit rows of a list, starting where from would sort.
func (x *Index) readFirst(set int64, list *sortedRows, from *Row, order rowOrder, limit int) (rows []Row) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if set != x.set {
		return nil
	}
	for r := range list.walkFrom(from, order) {
		if len(rows) == limit {
			break
		}
		rows = append(rows, *r)
	}
	return rows
}
