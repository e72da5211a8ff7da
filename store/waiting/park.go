package waiting

import (
	"context"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file parks events, moving them from the ledger into rows, because every fetch rewrites the whole ledger and
// would slow down if it held many waiting events.
//
// A ledger run (a range of events in one state) can span several keys, but a row can't. The run 1..5 with the keys a,
// a, b, a, a therefore becomes the rows 1..2, 3 and 4..5.
//
// A row must preserve everything that the ledger knew about its events. If you add a field to Run but not to Row,
// mayPark must refuse the runs that use it. TestWaitingRowsAgreeWithAModel in package delivery checks that no event,
// attempt or due time is lost.

// maxParked caps the events that firstParkable returns, to limit the size of a write. It equals MaxBehind, where a
// claim stops, so a fetch that has parked this many events asks for another fetch (claim_usual.go). all_lanes.go sizes
// its claim to stay below this limit.
const maxParked = ledger.MaxBehind

// MakeRoom parks events once a ledger has reached half its run limit, to make room for the runs that a replay adds.
// The write is nil if there is nothing to do; otherwise, store it and call MakeRoom again. Set inOrder if the group
// is ordered by key. Discard the ledger after an error, because it may be partly modified.
func MakeRoom(ctx context.Context, l *ledger.Ledger, s Storage, inOrder bool, now int64) (w *Write, err error) {
	if l.Len() < ledger.DefaultMaxRuns/2 {
		return w, nil
	}
	f := newFetchForParking(l, s, inOrder, now)
	if _, err := f.parkRuns(ctx, firstParkable(l, anyRun), nil); err != nil {
		return nil, err
	}
	return f.commit(ctx)
}

// newFetchForParking starts a change that parks events outside a fetch.
func newFetchForParking(l *ledger.Ledger, s Storage, inOrder bool, now int64) *fetch {
	f := newFetch(l, s, now)
	if !f.hasRows() { // otherwise keep the existing rows' order until a fetch re-sorts them all
		f.setOrderPerKey(inOrder)
	}
	return f
}

// mayPark reports whether a run can be stored as a row, which has no fields for leases or crash counts (Strikes).
func mayPark(run ledger.Run) bool { return run.State == ledger.Available && run.Strikes == 0 }

// isDelayed reports whether an available run has a due time, even one that has passed.
func isDelayed(run ledger.Run) bool { return run.At != dueAtOnce }

func anyRun(ledger.Run) bool { return true }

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

// firstParkable returns the first parkable runs that isSelected accepts, up to a total of maxParked events.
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

// parkRuns parks the given ascending runs and returns the number of events. Keys come from known, which may be nil, or
// else from the log.
func (f *fetch) parkRuns(ctx context.Context, runs []ledger.Run, known *ledger.Keys) (parked int64, err error) {
	if len(runs) == 0 {
		return 0, nil
	}
	rows, err := f.buildRows(ctx, runs, known)
	if err != nil {
		return 0, err
	}
	f.parkRows(rows)
	for _, run := range runs {
		parked += countEvents(run)
	}
	return parked, nil
}

// buildRows splits the runs by key, without parking them yet.
func (f *fetch) buildRows(ctx context.Context, runs []ledger.Run, known *ledger.Keys) (rows []Row, err error) {
	keys, err := f.findKeys(ctx, runs, known)
	if err != nil {
		return nil, err
	}
	for _, run := range runs {
		if f.isOfLargeRedrive(run) {
			run.At = dueAtOnce // see redriven.go
		}
		for sequence := run.From; sequence <= run.To; sequence++ {
			lane := laneOf(keys[sequence])
			continuesRow := sequence > run.From && rows[len(rows)-1].Lane == lane
			if continuesRow {
				rows[len(rows)-1].To = sequence
				continue
			}
			r := Row{From: sequence, To: sequence, Lane: lane, Due: run.At, Attempt: run.Attempt, Reason: run.Reason}
			r.Rank = f.findRank(&r)
			rows = append(rows, r)
		}
	}
	return rows, nil
}

// findKeys returns the events' keys by sequence, reading unknown keys from the log. An event that is missing from the
// log is treated as having no key.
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
