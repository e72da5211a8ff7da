package ledger

import (
	"cmp"
	"slices"
)

// Events mostly come in long stretches, so requests and results list them as ranges: 1, 2, 3, 7 becomes 1..3 and 7..7.
// Every list of ranges must be ascending and free of overlaps, because findRange uses binary search.

// Range is an inclusive range of sequence numbers.
type Range struct{ From, To int64 }

func (r Range) len() int64 { return r.To - r.From + 1 }

// first shortens the range to at most n sequences.
func (r Range) first(n int64) Range { return Range{r.From, r.From + min(r.len(), n) - 1} }

// ExtendRanges adds a sequence number to ranges. It must be higher than any that they already contain.
func ExtendRanges(ranges []Range, sequence int64) []Range {
	if last := len(ranges) - 1; last >= 0 && ranges[last].To == sequence-1 {
		ranges[last].To = sequence
		return ranges
	}
	return append(ranges, Range{sequence, sequence})
}

func findRange(ranges []Range, sequence int64) (found Range, ok bool) {
	i, _ := slices.BinarySearchFunc(ranges, sequence, func(r Range, sequence int64) int { return cmp.Compare(r.To, sequence) })
	if i == len(ranges) || ranges[i].From > sequence {
		return Range{}, false
	}
	return ranges[i], true
}
