package storekit

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file applies the repairs of operators to a ledger, and says what the store must do to its dead letters. For
// example, a redrive of 7..9 makes these events open again, and returns 7..9 in Removed, so that the store deletes
// their dead letters in the same step. It also has helpers for lists of ranges.

// Repaired says what a repair changes in one partition, besides the ledger.
type Repaired struct {
	Count   int64         // of the events that it has changed
	Removed []store.Range // their dead letters must go
	Dead    []ledger.Dead // for these, dead letters must be written
	// Only [RepairWithRows] sets these. Store Waiting, unless it is nil, together with the ledger. Then repair Rest in another step.
	Waiting *waiting.Write
	Rest    []store.Range
}

// Repair applies a request to the ledger of one partition whose last event has the sequence last. If [ConcernsDeadLetters] returns
// true, the ranges must have dead letters only.
//
// If the ledger would become too large, Repair returns [rheo.ErrInvalid] and changes nothing.
func Repair(l *ledger.Ledger, action store.RepairAction, ranges []store.Range, last int64) (Repaired, error) {
	switch action {
	case store.Replay, store.Redrive:
		return reopenEvents(l, ranges, last)
	case store.Discard:
		return Repaired{Count: countSequences(ranges), Removed: ranges}, nil
	case store.RetryNow:
		return Repaired{Count: l.RetryNow(LedgerRanges(ranges))}, nil
	case store.Wake:
		return Repaired{Count: l.Wake(LedgerRanges(ranges))}, nil
	case store.GiveUp:
		repaired := Repaired{Dead: l.GiveUp(LedgerRanges(ranges))}
		for _, d := range repaired.Dead {
			repaired.Count += d.To - d.From + 1
		}
		return repaired, nil
	}
	return Repaired{}, fmt.Errorf("%w: repair action %q is unknown", rheo.ErrInvalid, action)
}

// reopenEvents makes events available again. It leaves out events that the group has never had, or that do not exist.
func reopenEvents(l *ledger.Ledger, ranges []store.Range, last int64) (Repaired, error) {
	last = min(last, l.Cursor())
	var selected []store.Range
	for _, r := range ranges {
		r.To = min(r.To, last)
		if r.From <= r.To {
			selected = append(selected, r)
		}
	}
	err := l.ReopenEach(LedgerRanges(selected), ledger.DefaultMaxRuns)
	if errors.Is(err, ledger.ErrTooManyRuns) {
		return Repaired{}, fmt.Errorf("%w: these events lie too far apart: more than %d separate ranges of one partition would be open; "+
			"let the consumers finish the open events, and then go on with the others: %w", rheo.ErrInvalid, ledger.DefaultMaxRuns, err)
	}
	return Repaired{Count: countSequences(selected), Removed: selected}, err
}

func countSequences(ranges []store.Range) (n int64) {
	for _, r := range ranges {
		n += r.To - r.From + 1
	}
	return n
}

// LedgerRanges returns the ranges in the type that a ledger needs.
func LedgerRanges(ranges []store.Range) []ledger.Range {
	converted := make([]ledger.Range, len(ranges))
	for i, r := range ranges {
		converted[i] = ledger.Range(r)
	}
	return converted
}

// ConcernsDeadLetters reports whether an action changes only events that are dead letters.
func ConcernsDeadLetters(a store.RepairAction) bool { return a == store.Redrive || a == store.Discard }

// RepairPartitions returns the partitions that a request concerns, ascending. The stream has this many.
func RepairPartitions(r store.RepairRequest, partitions int) []int {
	if r.Ranges != nil {
		return slices.Sorted(maps.Keys(r.Ranges))
	}
	all := make([]int, partitions)
	for p := range all {
		all[p] = p
	}
	return all
}

// RepairRanges returns what a request selects in a partition.
func RepairRanges(r store.RepairRequest, partition int) []store.Range {
	if r.Ranges != nil {
		return r.Ranges[partition]
	}
	return []store.Range{{From: 1, To: math.MaxInt64}}
}

// InRanges reports whether one of the sorted ranges has the sequence.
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

// EachIn yields the sequences of the ranges.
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

// RangesOf returns ranges that cover exactly these sequences, which are ascending and without repeats.
func RangesOf(sequences []int64) []store.Range {
	var ranges []store.Range
	for _, sequence := range sequences {
		ranges = store.ExtendRanges(ranges, sequence)
	}
	return ranges
}

// ContinueDeadLetters returns the sequence after which a page of dead letters continues in a partition. After is the last dead letter of the
// page before, or nil. If earlier pages have all dead letters of the partition, ok is false.
func ContinueDeadLetters(after *rheo.DeadLetter, partition int) (sequence int64, ok bool) {
	switch {
	case after == nil || partition > after.Partition:
		return 0, true
	case partition == after.Partition:
		return after.Sequence, true
	}
	return 0, false
}
