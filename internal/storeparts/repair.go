package storeparts

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/waiting"
)

// A repair can affect both the ledger and the dead letters. For example, redriving 7..9 makes those events unfinished
// again and returns 7..9 in Removed, so that the store deletes their dead letters in the same atomic step.

// Repaired describes what a repair changes in one partition, apart from the ledger.
type Repaired struct {
	Count   int64         // the number of events changed
	Removed []store.Range // the dead letters to remove
	Dead    []ledger.Dead // the dead letters to write
	// Waiting and Rest are never set by [Repair]. If Waiting is not nil, store it together with the ledger, and
	// then repair Rest in another step.
	Waiting *waiting.Write
	Rest    []store.Range
}

// Repair applies an action to one partition's ledger, given the partition's last sequence number. If
// [ConcernsDeadLetters] returns true, the ranges must contain only dead letters.
//
// If the ledger would become too large, Repair returns [rheo.ErrInvalid] and changes nothing.
func Repair(l *ledger.Ledger, action store.RepairAction, ranges []store.Range, last int64) (Repaired, error) {
	switch action {
	case store.Replay:
		return reopenEvents(l, ranges, last)
	case store.Redrive:
		return redriveEvents(l, ranges, last)
	case store.Discard:
		return Repaired{Count: countSequences(ranges), Removed: ranges}, nil
	case store.RetryNow:
		return Repaired{Count: l.RetryNow(LedgerRanges(ranges))}, nil
	case store.EndDelay:
		return Repaired{Count: l.EndDelay(LedgerRanges(ranges))}, nil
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

// reopenEvents makes events available for redelivery. It skips events that do not exist or that the group has not
// reached yet.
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
		return Repaired{}, fmt.Errorf("%w: these events are too far apart: more than %d separate ranges of one partition would be open; "+
			"let the consumers finish the open events, and then continue with the rest: %w", rheo.ErrInvalid, ledger.DefaultMaxRuns, err)
	}
	return Repaired{Count: countSequences(selected), Removed: selected}, err
}

// redriveEvents is like reopenEvents, but gives the events a due time that has passed. That makes them share fetches
// with new events, as due retries do, whereas events without a due time would all come first.
func redriveEvents(l *ledger.Ledger, ranges []store.Range, last int64) (Repaired, error) {
	const longAgo = 1 // the same for every redrive, and what [ledger.Run.IsRedriven] looks for
	repaired, err := reopenEvents(l, ranges, last)
	if err != nil {
		return Repaired{}, err
	}
	runs := make([]ledger.Run, len(repaired.Removed))
	for i, r := range repaired.Removed {
		runs[i] = ledger.Run{From: r.From, To: r.To, State: ledger.Available, At: longAgo}
	}
	l.Load(runs)
	return repaired, nil
}

// ConcernsDeadLetters reports whether an action applies only to dead letters.
func ConcernsDeadLetters(a store.RepairAction) bool { return a == store.Redrive || a == store.Discard }

// RepairPartitions returns the partitions affected by a request in ascending order, given the stream's partition count.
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

// RepairRanges returns the ranges that a request selects in a partition.
func RepairRanges(r store.RepairRequest, partition int) []store.Range {
	if r.Ranges != nil {
		return r.Ranges[partition]
	}
	return []store.Range{{From: 1, To: math.MaxInt64}}
}
