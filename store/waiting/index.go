package waiting

import (
	"cmp"
	"context"
	"slices"
	"sync"
)

// A fetch reads rows through the interface Source (rows.go). A store in memory has no database to sort them, so Index
// keeps them in three orders:
//
//   - all: by To, the row's last sequence.
//   - inLane: by lane, and then by the position in it.
//   - heads: only the first row of each lane, by its turn, the time at which the lane is served next.
//
// The orders must be those that the comments of Source state, because the SQL stores have them as indexes. The conformance suite of
// memstore runs on an Index.

// Index is a [Source] in memory, for the rows of one ledger. The zero value is empty. It is safe for concurrent use.
type Index struct {
	mu                 sync.RWMutex
	set                int64      // the ID that the ledger has given all its rows together; a read with another ID returns nothing
	all, heads, inLane sortedRows // they share the rows, which never change
}

func bySequence(a, b *Row) int { return compareSequences(*a, *b) }
func byTurn(a, b *Row) int     { return compareTurns(*a, *b) }
func byLane(a, b *Row) int     { return cmp.Or(cmp.Compare(a.Lane, b.Lane), compareInLane(*a, *b)) }

// Apply stores a write, which may be nil. If the ledger has a new ID for its rows (w.Set), as after a seek, the index first forgets all rows.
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

// LanesFrom is the optional method of [Source].
func (x *Index) LanesFrom(_ context.Context, set int64, lanes []int64, rank int64, limit int) (rows []Row, err error) {
	for _, lane := range lanes {
		found := x.readFirst(set, &x.inLane, &Row{Lane: lane, Rank: rank}, byLane, limit) // after a short lane, it goes on with the next ones
		rows = append(rows, slices.DeleteFunc(found, func(r Row) bool { return r.Lane != lane })...)
	}
	return rows, nil
}

// readFirst returns up to limit rows of a list, from the place at which the row from would stand.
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
