package delivery_test

import (
	"cmp"
	"context"
	"slices"

	"github.com/rheo-go/rheo/store/waiting"
)

// fakeRows has the waiting rows of a partition. In a transaction, nothing else happens between its reads.
type fakeRows struct {
	*database
	partition int
	isLocked  bool
}

func (d *database) Waiting(partition int) waiting.Source { return fakeRows{d, partition, false} }

func (l lockedReader) Waiting(partition int) waiting.Source {
	return fakeRows{l.database, partition, true}
}

// rowSet is the rows of a set, by sequence. It never changes.
type rowSet struct {
	set  int64
	rows []waiting.Row
}

func (s rowSet) with(w *waiting.Write) rowSet {
	if w == nil {
		return s
	}
	next := rowSet{w.Set, slices.Clone(w.Add)}
	for _, r := range s.rows {
		if _, isRemoved := slices.BinarySearchFunc(w.Remove, r, bySequence); s.set == w.Set && !isRemoved {
			next.rows = append(next.rows, r)
		}
	}
	slices.SortFunc(next.rows, bySequence)
	return next
}

func bySequence(a, b waiting.Row) int { return cmp.Compare(a.To, b.To) }
func byRank(a, b waiting.Row) int     { return cmp.Compare(a.Rank, b.Rank) }

// readRows returns the rows that are selected, in a stable order.
func (f fakeRows) readRows(set int64, order func(a, b waiting.Row) int, isSelected func(waiting.Row) bool) (rows []waiting.Row, err error) {
	if !f.isLocked {
		err = f.beginCall()
	}
	if take(&f.failsRows) {
		err = errBefore
	}
	if stored := f.waiting[f.partition]; stored.set == set && err == nil {
		for _, r := range slices.SortedStableFunc(slices.Values(stored.rows), order) {
			if isSelected(r) {
				rows = append(rows, r)
			}
		}
	}
	f.rowsRead += len(rows)
	return rows, err
}

func (f fakeRows) Rows(_ context.Context, set, from int64, limit int) ([]waiting.Row, error) {
	return f.readRows(set, bySequence, func(r waiting.Row) bool { return r.To >= from && takeOne(&limit) })
}

func (f fakeRows) Heads(_ context.Context, set, from int64, limit int) ([]waiting.Row, error) {
	byTurn := func(a, b waiting.Row) int { return cmp.Compare(a.Turn, b.Turn) }
	return f.readRows(set, byTurn, func(r waiting.Row) bool { return r.Turn >= from && takeOne(&limit) })
}

func (f fakeRows) Lanes(_ context.Context, set int64, lanes []int64, limit int) ([]waiting.Row, error) {
	counts := make(map[int64]int)
	return f.readRows(set, byRank, func(r waiting.Row) bool {
		_, isWanted := slices.BinarySearch(lanes, r.Lane)
		counts[r.Lane]++
		return isWanted && counts[r.Lane] <= limit
	})
}

func takeOne(left *int) bool {
	*left--
	return *left >= 0
}
