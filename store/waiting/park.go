package waiting

import (
	"context"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file parks events. A ledger is written whole with each fetch, so it must not keep many events that only wait.
// The fetches of this package decide when to park, and so does MakeRoom.
//
// A run can have events of several keys, but a row only of one. So the run 1..5 with the keys a, a, b, a, a becomes the
// rows 1..2, 3 and 4..5.
//
// A row must keep all that the ledger knew of its events. If Run gets a field that Row lacks, mayPark must refuse the runs that use it.
// TestWaitingRowsAgreeWithAModel in package delivery checks that no event, attempt or due time is lost.

// maxParked is how many events firstParkable returns. It bounds the size of a write. It equals MaxBehind, at which a
// claim stops: a fetch that has parked so many asks for another one (claim_usual.go). all_lanes.go sizes its claim to
// stay below it.
const maxParked = ledger.MaxBehind

// MakeRoom parks events once a ledger has reached half its run limit, to make room for the runs that a replay adds.
// The write is nil if there is nothing to do; otherwise, store it and call MakeRoom again. Set inOrder if the group
// is ordered by key. Discard the ledger after an error, because it may be partly modified.
func MakeRoom(ctx context.Context, l *ledger.Ledger, s Storage, inOrder bool, now int64) (w *Write, err error) {
	if l.Len() < ledger.DefaultMaxRuns/2 {
		return w, nil
	}
	f := newFetch(l, s, now)
	if !f.hasRows() { // otherwise the new rows must be sorted like the others, until a fetch sorts all again
		f.setOrderPerKey(inOrder)
	}
	if _, err := f.parkRuns(ctx, firstParkable(l, anyRun), nil); err != nil {
		return nil, err
	}
	return f.commit(ctx)
}

// mayPark reports whether the events of a run may move into a row. They must be available (waiting to be fetched): a row has no field for a
// lease. Nor has it one for strikes.
func mayPark(run ledger.Run) bool { return run.State == ledger.Available && run.Strikes == 0 }

// isDelayed reports whether an available run was given a due time, which may have come.
func isDelayed(run ledger.Run) bool { return run.At != dueAtOnce }

func anyRun(ledger.Run) bool { return true }

// countParkable counts the events of the ledger that may be parked.
func countParkable(l *ledger.Ledger) (delayed, undelayed int64) {
	for run := range l.All() {
		switch {
		case !mayPark(run):
		case isDelayed(run):
			delayed += countEvents(run)
		default:
			undelayed += countEvents(run)
		}
	}
	return delayed, undelayed
}

// firstParkable returns the first selected runs that may be parked, with at most maxParked events in all.
func firstParkable(l *ledger.Ledger, isSelected func(ledger.Run) bool) (runs []ledger.Run) {
	left := int64(maxParked)
	for run := range l.All() {
		if left > 0 && mayPark(run) && isSelected(run) {
			run.To = min(run.To, run.From+left-1)
			runs = append(runs, run)
			left -= countEvents(run)
		}
	}
	return runs
}

// parkRuns parks the events of ascending runs, and returns how many. Known has the keys that the caller has already, and may be nil.
func (f *fetch) parkRuns(ctx context.Context, runs []ledger.Run, known *ledger.Keys) (parked int64, err error) {
	if len(runs) == 0 {
		return 0, nil
	}
	keys, err := f.findKeys(ctx, runs, known)
	if err != nil {
		return 0, err
	}
	var rows []Row
	for _, run := range runs {
		for sequence := run.From; sequence <= run.To; sequence++ {
			lane := laneOf(keys[sequence])
			continuesRow := sequence > run.From && rows[len(rows)-1].Lane == lane
			if continuesRow {
				rows[len(rows)-1].To = sequence
				continue
			}
			r := Row{From: sequence, To: sequence, Lane: lane, Due: run.At, Attempt: run.Attempt, Reason: run.Reason}
			r.Rank = f.findRank(&r) // the sort key in its lane
			rows = append(rows, r)
		}
		parked += countEvents(run)
	}
	f.parkRows(rows)
	return parked, nil
}

// findKeys returns the keys of the events by sequence. It reads those that are not known from the log. An event that the log has lost
// counts as one without a key.
func (f *fetch) findKeys(ctx context.Context, runs []ledger.Run, known *ledger.Keys) (map[int64]uint64, error) {
	keys := make(map[int64]uint64)
	var unknown []ledger.Range
	for _, run := range runs {
		for sequence := run.From; sequence <= run.To; sequence++ {
			isKnown := false
			if known != nil {
				keys[sequence], isKnown = known.Of(sequence)
			}
			if !isKnown {
				unknown = ledger.ExtendRanges(unknown, sequence)
			}
		}
	}
	if len(unknown) == 0 {
		return keys, nil
	}
	err := f.storage.ReadKeys(ctx, unknown, func(sequence int64, key uint64) { keys[sequence] = key })
	return keys, err
}
