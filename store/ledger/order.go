package ledger

import (
	"cmp"
	"slices"
)

// Settle and Renew change a ledger in a single forward pass, but callers list their events in any order and expect the
// results in that same order. We therefore sort a batch's indexes instead of the batch itself: the sequences 9, 4, 7
// give the order 1, 2, 0.
//
// The sort must be stable, because if a batch names an event twice, the first item wins; see
// TestSequenceNamedTwiceIsSettledOnce.

// A batchOrder lists the indexes of a batch by ascending sequence.
type batchOrder struct {
	indexes []int // nil if the batch is already ascending, which usually saves an allocation
}

func sortBatch(count int, sequenceOf func(index int) int64) batchOrder {
	if isAscending(count, sequenceOf) {
		return batchOrder{}
	}
	indexes := make([]int, count)
	for i := range indexes {
		indexes[i] = i
	}
	slices.SortFunc(indexes, func(a, b int) int {
		return cmp.Or(cmp.Compare(sequenceOf(a), sequenceOf(b)), cmp.Compare(a, b))
	})
	return batchOrder{indexes}
}

func isAscending(count int, sequenceOf func(index int) int64) bool {
	for i := 1; i < count; i++ {
		if sequenceOf(i-1) > sequenceOf(i) {
			return false
		}
	}
	return true
}

// indexAt converts a position in sequence order to an index into the batch.
func (o batchOrder) indexAt(position int) int {
	if o.indexes == nil {
		return position
	}
	return o.indexes[position]
}
