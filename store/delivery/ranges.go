package delivery

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// This file has helpers for lists of partitions, and for lists of ranges that span partitions, such as "partition 0:
// 5..9, partition 2: 1..100".
//
// Lists of ranges must be sorted by partition and sequence, because we use binary search. If you build a list in any
// other order, call sortRanges.

// readAll repeats a read until it has every requested event or a read finds nothing new, because a server may truncate
// its replies. It passes each event in the ranges to Receive once, and drops all others.
func readAll(ctx context.Context, reader Reader, request ReadRequest) error {
	progress := newReadProgress(request.Ranges)
	receive := request.Receive
	wantsMore := true
	request.Receive = func(e *rheo.Event) bool {
		if wantsMore && progress.add(e) {
			wantsMore = receive(e)
		}
		return wantsMore
	}
	for len(request.Ranges) > 0 {
		before := progress.events
		if err := reader.Read(ctx, request); err != nil {
			return err
		}
		if !wantsMore || progress.events == before {
			return nil
		}
		request.Ranges = progress.listUnread()
	}
	return nil
}

type readProgress struct {
	ranges []Range
	isRead [][]bool // indexed by range, then by offset within the range
	events int
}

func newReadProgress(ranges []Range) readProgress {
	p := readProgress{ranges: ranges, isRead: make([][]bool, len(ranges))}
	for i, r := range ranges {
		p.isRead[i] = make([]bool, r.To-r.From+1)
	}
	return p
}

// add marks an event as read. It returns false for a duplicate or an event outside the ranges.
func (p *readProgress) add(e *rheo.Event) bool {
	i, isWanted := findRange(p.ranges, e.Partition, e.Sequence)
	if !isWanted {
		return false
	}
	offset := e.Sequence - p.ranges[i].From
	if p.isRead[i][offset] {
		return false
	}
	p.isRead[i][offset] = true
	p.events++
	return true
}

func (p *readProgress) listUnread() (unread []Range) {
	for i, r := range p.ranges {
		for offset, isRead := range p.isRead[i] {
			if !isRead {
				sequence := r.From + int64(offset)
				unread = extendRanges(unread, Range{r.Partition, sequence, sequence})
			}
		}
	}
	return unread
}

// findRange returns the index of the range that contains the event.
func findRange(ranges []Range, partition int, sequence int64) (i int, isFound bool) {
	return slices.BinarySearchFunc(ranges, sequence, func(r Range, sequence int64) int {
		nearest := min(max(sequence, r.From), r.To) // equals sequence if the range contains it
		return cmp.Or(r.Partition-partition, cmp.Compare(nearest, sequence))
	})
}

// extendRanges appends a range, merging it into the last range if they are adjacent.
func extendRanges(ranges []Range, r Range) []Range {
	if last := len(ranges) - 1; last >= 0 && ranges[last].Partition == r.Partition && ranges[last].To == r.From-1 {
		ranges[last].To = r.To
		return ranges
	}
	return append(ranges, r)
}

// closeSmallGaps merges nearly adjacent ranges in place. A filter can leave hundreds of short ranges, and each extra
// range costs the server more than reading a few unneeded keys.
func closeSmallGaps(ranges []Range) []Range {
	const smallGap = 32
	joined := ranges[:0]
	for _, r := range ranges {
		last := len(joined) - 1
		if last >= 0 && joined[last].Partition == r.Partition && r.From-joined[last].To <= smallGap {
			joined[last].To = r.To
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}

func sortRanges(ranges []Range) {
	slices.SortFunc(ranges, func(a, b Range) int { return cmp.Or(a.Partition-b.Partition, cmp.Compare(a.From, b.From)) })
}

// allOf returns ranges that cover every event in the partitions.
func allOf(partitions []int) []Range {
	ranges := make([]Range, len(partitions))
	for i, p := range partitions {
		ranges[i] = Range{p, 0, math.MaxInt64}
	}
	return ranges
}

// RangesIn returns the ranges of one partition.
func RangesIn(ranges []Range, partition int) (found []store.Range) {
	i, _ := slices.BinarySearchFunc(ranges, partition, func(r Range, partition int) int { return r.Partition - partition })
	for ; i < len(ranges) && ranges[i].Partition == partition; i++ {
		found = append(found, store.Range{From: ranges[i].From, To: ranges[i].To})
	}
	return found
}

// partitionsOfRanges returns the ranges' distinct partitions in ascending order.
func partitionsOfRanges(ranges []Range) (partitions []int) {
	for _, r := range ranges {
		partitions = append(partitions, r.Partition)
	}
	return slices.Compact(partitions)
}

// partitionsOf returns the rows' partitions in ascending order.
func partitionsOf(rows []Row) []int {
	partitions := make([]int, len(rows))
	for i := range rows {
		partitions[i] = rows[i].Partition
	}
	slices.Sort(partitions)
	return partitions
}

func without(partitions, others []int) []int {
	return slices.DeleteFunc(slices.Clone(partitions), func(p int) bool { return slices.Contains(others, p) })
}

// sortRows sorts rows in the order of [Query.InTurn]: by partition, but for a fetch starting at q.Due.Start and
// wrapping around. With four partitions and Start 2, the order is 2, 3, 0, 1.
func sortRows(q *Query, rows []Row) {
	round := func(partition int) int {
		if q.Due != nil && partition < q.Due.Start {
			return 2
		}
		return 1
	}
	slices.SortFunc(rows, func(a, b Row) int { return cmp.Or(round(a.Partition)-round(b.Partition), a.Partition-b.Partition) })
}
