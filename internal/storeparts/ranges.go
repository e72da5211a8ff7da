package storeparts

import (
	"iter"
	"slices"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

func countSequences(ranges []store.Range) (n int64) {
	for _, r := range ranges {
		n += r.To - r.From + 1
	}
	return n
}

// LedgerRanges converts ranges to package ledger's type.
func LedgerRanges(ranges []store.Range) []ledger.Range {
	converted := make([]ledger.Range, len(ranges))
	for i, r := range ranges {
		converted[i] = ledger.Range(r)
	}
	return converted
}

func storeRanges(ranges []ledger.Range) (converted []store.Range) {
	for _, r := range ranges {
		converted = append(converted, store.Range(r))
	}
	return converted
}

// InRanges reports whether one of the sorted ranges contains the sequence number.
func InRanges(ranges []store.Range, sequence int64) bool {
	_, found := slices.BinarySearchFunc(ranges, sequence, func(r store.Range, sequence int64) int {
		switch {
		case r.To < sequence:
			return -1
		case r.From > sequence:
			return 1
		default:
			return 0
		}
	})
	return found
}

// EachIn yields every sequence number in the ranges.
func EachIn(ranges []store.Range) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for _, r := range ranges {
			for sequence := r.From; sequence <= r.To; sequence++ {
				if !yield(sequence) {
					return
				}
			}
		}
	}
}

// RangesOf returns ranges that cover exactly the given sequence numbers, which must be strictly ascending.
func RangesOf(sequences []int64) []store.Range {
	var ranges []store.Range
	for _, sequence := range sequences {
		ranges = store.ExtendRanges(ranges, sequence)
	}
	return ranges
}
