package waiting

import (
	"cmp"
	"iter"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file converts between three kinds of event ranges: a ledger.Range has only sequences, a ledger.Run adds the
// events' state, and a Row is a parked run. All lists must be ascending and free of overlaps, because we use binary
// search.
//
// If you add a field to Row that describes its events, copy it in Row.Run, or loading the row will lose it.

// Run converts the row to a ledger run.
func (r *Row) Run() ledger.Run {
	return ledger.Run{From: r.From, To: r.To, State: ledger.Available, Attempt: r.Attempt, At: r.Due, Reason: r.Reason}
}

func countEvents(run ledger.Run) int64 { return run.To - run.From + 1 }

func isInFlight(run ledger.Run, now int64) bool { return run.State == ledger.Leased && run.At > now }

func rangesOf(rows []Row) []ledger.Range {
	ranges := make([]ledger.Range, len(rows))
	for i := range rows {
		ranges[i] = ledger.Range{From: rows[i].From, To: rows[i].To}
	}
	return ranges
}

// findFirstRange returns the index of the first range that ends at or after sequence, or len(ranges).
func findFirstRange(ranges []ledger.Range, sequence int64) int {
	i, _ := slices.BinarySearchFunc(ranges, sequence, func(r ledger.Range, sequence int64) int { return cmp.Compare(r.To, sequence) })
	return i
}

func (r *Row) overlapsRanges(ranges []ledger.Range) bool {
	i := findFirstRange(ranges, r.From)
	return i < len(ranges) && ranges[i].From <= r.To
}

func (r *Row) overlapsSpans(spans []ledger.Span) bool {
	i, _ := slices.BinarySearchFunc(spans, r.From, func(s ledger.Span, sequence int64) int { return cmp.Compare(s.To, sequence) })
	return i < len(spans) && spans[i].From <= r.To
}

// splitRanges splits the ranges after the sequence last.
func splitRanges(ranges []ledger.Range, last int64) (part, remaining []ledger.Range) {
	for _, r := range ranges {
		if r.From <= last {
			part = append(part, ledger.Range{From: r.From, To: min(r.To, last)})
		}
		if r.To > last {
			remaining = append(remaining, ledger.Range{From: max(r.From, last+1), To: r.To})
		}
	}
	return part, remaining
}

// parkableIn yields the ledger's parkable runs, clipped to the ranges, each with the index of its range.
func parkableIn(l *ledger.Ledger, ranges []ledger.Range) iter.Seq2[int, ledger.Run] {
	return func(yield func(int, ledger.Run) bool) {
		for run := range l.All() {
			if !mayPark(run) {
				continue
			}
			for i := findFirstRange(ranges, run.From); i < len(ranges) && ranges[i].From <= run.To; i++ {
				part := run
				part.From = max(run.From, ranges[i].From)
				part.To = min(run.To, ranges[i].To)
				if !yield(i, part) {
					return
				}
			}
		}
	}
}
