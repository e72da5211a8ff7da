package waiting_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/waiting"
)

// pageSize is the most rows that the package reads at once.
const pageSize = 1000

// aroundPages has the numbers next to the end of the first and the second page.
var aroundPages = []int64{pageSize - 1, pageSize, pageSize + 1, pageSize + 2, 2 * pageSize, 2*pageSize + 1}

func countFrom(first, last int64) (sequences []int64) {
	for sequence := first; sequence <= last; sequence++ {
		sequences = append(sequences, sequence)
	}
	return sequences
}

// newParkedRanges returns a ledger with one row for each range, each in a lane of its own.
func newParkedRanges(cursor int64, ranges ...ledger.Range) (*ledger.Ledger, *waiting.Index) {
	const set, due = 7, 1_800_000_000_000_000
	w := waiting.Write{Set: set}
	summary := ledger.Rows{Set: set, Stamp: 1, Floor: ranges[0].From, Due: due}
	for _, r := range ranges {
		w.Add = append(w.Add, waiting.Row{ID: r.To, From: r.From, To: r.To, Lane: r.To, Rank: due, Turn: due, Due: due, Attempt: 1})
		summary.Count += r.To - r.From + 1
	}
	summary.Failed = summary.Count
	rows := new(waiting.Index)
	rows.Apply(&w)
	l := ledger.New(cursor)
	l.SetRows(summary)
	return l, rows
}

func checkOpenIn(t *testing.T, l *ledger.Ledger, rows waiting.Source, first, last int64, want []int64) {
	t.Helper()
	got, err := waiting.OpenIn(t.Context(), l, rows, first, last)
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%d events from %d to %d are open, want %d: %.60s, %v", len(got), first, last, len(want), fmt.Sprint(got), err)
	}
}

func TestOpenInFindsExactlyItsRange(t *testing.T) {
	t.Parallel()
	l, rows := newParkedRanges(10, ledger.Range{From: 2, To: 4}, ledger.Range{From: 7, To: 9})
	l.Reopen(5, 5)
	for first := int64(1); first <= 10; first++ {
		for last := first; last <= 10; last++ {
			want := slices.DeleteFunc([]int64{2, 3, 4, 5, 7, 8, 9}, func(sequence int64) bool { return sequence < first || sequence > last })
			checkOpenIn(t, l, rows, first, last, want)
		}
	}
}

func TestOpenInReadsEveryPage(t *testing.T) {
	t.Parallel()
	l, rows := newHeldRows(3, pageSize)
	for _, last := range aroundPages {
		checkOpenIn(t, l, rows, 1, last, countFrom(1, last))
	}
}

func TestFinishReadsEveryPage(t *testing.T) {
	t.Parallel()
	const n = 3 * 700
	for _, last := range aroundPages {
		l, rows := newHeldRows(3, n/3)
		w, changed, err := waiting.Finish(t.Context(), l, rows, []ledger.Range{{From: 1, To: last}})
		if err != nil || !changed {
			t.Fatalf("finishing %d events has changed the ledger: %t, %v", last, changed, err)
		}
		rows.Apply(w)
		checkOpenIn(t, l, rows, 1, n, countFrom(last+1, n))
		if l.Frontier() != last {
			t.Errorf("the frontier is %d, want %d", l.Frontier(), last)
		}
	}
}

// The second range begins just before, at or just after the end of the first page.
func TestEditReachesEachEventOnce(t *testing.T) {
	t.Parallel()
	for _, from := range aroundPages {
		l, rows := newHeldRows(3, 700)
		var edited []int64
		for rest := []ledger.Range{{From: 1, To: 100}, {From: from, To: from + 1}}; len(rest) > 0; {
			w, left, err := waiting.Edit(t.Context(), l, rows, rest, func(part []ledger.Range) {
				for _, r := range part {
					edited = slices.AppendSeq(edited, l.OpenIn(r.From, r.To))
				}
			})
			if err != nil {
				t.Fatal(err)
			}
			rows.Apply(w)
			rest = left
		}
		if want := append(countFrom(1, 100), from, from+1); !slices.Equal(edited, want) {
			t.Errorf("the edits have seen %v, want %v", edited, want)
		}
	}
}

// A frontier that passed an open event would let retention remove that event.
func TestFrontierStopsAtTheLowestRow(t *testing.T) {
	t.Parallel()
	parked := []ledger.Range{{From: 1, To: 1}, {From: 2, To: 2}, {From: 3, To: 4}, {From: 5, To: 7}}
	for subset := 1; subset < 1<<7; subset++ {
		l, rows := newParkedRanges(7, parked...)
		var finished []ledger.Range
		frontier := int64(7)
		for i := range int64(7) {
			if subset&(1<<i) != 0 {
				finished = ledger.ExtendRanges(finished, i+1)
			} else {
				frontier = min(frontier, i)
			}
		}
		if _, _, err := waiting.Finish(t.Context(), l, rows, finished); err != nil || l.Frontier() != frontier {
			t.Errorf("after %v the frontier is %d, want %d: %v", finished, l.Frontier(), frontier, err)
		}
	}
}
