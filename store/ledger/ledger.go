package ledger

import (
	"iter"
	"strconv"
)

// This file defines Ledger and the methods that read it or move its cursor. A ledger with cursor 4500 might have these
// runs:
//
//	4001..4100  leased     until 09:00:15
//	4351..4351  available  from 09:01:00, after one failed attempt
//
// In that case 101 events are open, the frontier (committed offset) is 4000, and the next new event is 4501. Times are
// Unix microseconds.
//
// If you add a field to Run, compare it in canMergeWith, encode it (format.go) and preserve it in package waiting's
// rows. If you add a field to Ledger, update Clone and the encoding. doc.go lists the invariants, which
// TestOperationsAgainstModel checks.

// DefaultMaxRuns is the default limit for the runs of a ledger; see [Claim].
const DefaultMaxRuns = 10_000

// State says whether an open event is leased. Finished events have no state, because they are in no run.
type State uint8

const (
	// Available events wait to be fetched.
	Available State = iota + 1
	// Leased events have been fetched but not yet settled. Their lease may have expired.
	Leased
)

// String returns "available" or "leased".
func (s State) String() string {
	switch s {
	case Available:
		return "available"
	case Leased:
		return "leased"
	}
	return "State(" + strconv.Itoa(int(s)) + ")"
}

// A Run is a range of open events in one state.
//
// Never round or cap a field, because some values double as flags. Certain microsecond values of At mark events
// that a circuit breaker has deferred or woken. If Strikes is 15, the events were given up, and the bits of Claim
// are inverted.
type Run struct {
	From, To int64 // inclusive
	State    State
	Attempt  int    // leased: the current attempt, starting at 1; available: the number of failed attempts
	Strikes  int    // evidence that the events crash the process that handles them; see [MaxStrikes]
	Alone    bool   // leased only: the process handles nothing else, so a crash can be blamed on this event
	At       int64  // leased: when the lease expires; available: the due time, or 0 for immediately
	Claim    uint64 // leased only: the fetch's fencing token
	Consumer string // leased only
	Reason   string // why the last attempt failed, or the progress of a [Settlement] with Continues
}

// dueAtOnce is the At of an available run that has no delay.
const dueAtOnce = 0

// dueAsRetry is the At of a retry whose backoff an operator has ended, and of a redriven event. It is due whatever the
// clock says, but unlike dueAtOnce it counts as a delay, so that many such events can't starve new ones; see
// claim_turns.go.
const dueAsRetry = 1

func (r *Run) len() int64 { return r.To - r.From + 1 }

func (r *Run) inFlight(now int64) bool { return r.State == Leased && r.At > now }

func (r *Run) isExpired(now int64) bool { return r.State == Leased && r.At <= now }

// canMergeWith reports whether next directly follows r and has the same state, in which case the two must be merged.
func (r *Run) canMergeWith(next *Run) bool {
	return r.To == next.From-1 &&
		r.At == next.At && r.Claim == next.Claim && r.State == next.State && r.Attempt == next.Attempt &&
		r.Consumer == next.Consumer && r.Reason == next.Reason && r.Strikes == next.Strikes && r.Alone == next.Alone
}

// Counts are the numbers of open events in a ledger.
type Counts struct {
	InFlight int64 // leased and unexpired
	Waiting  int64 // open but not in flight: available, or leased and expired
	Behind   int64 // of Waiting: neither failed nor delayed, for example queued behind their key
	PutOff   int64 // of Waiting: never failed, but released with a delay, which may have elapsed
}

// A Ledger is the progress of one group in one partition. The
// zero value is a ledger at cursor 0. It is not safe for concurrent use.
type Ledger struct {
	cursor int64
	missed int64
	runs   runList
	rows   Rows // summarizes the open events that are parked outside the ledger
}

// New returns a ledger in which everything up to cursor is finished, so the first event that it leases is cursor+1.
// A negative cursor is treated as 0.
func New(cursor int64) *Ledger {
	return &Ledger{cursor: max(cursor, 0)}
}

// Cursor returns the highest sequence that fetches have reached.
func (l *Ledger) Cursor() int64 { return l.cursor }

// Missed returns how many events were no longer in the partition when the group reached them.
func (l *Ledger) Missed() int64 { return l.missed }

// Frontier returns the committed offset: the highest sequence number up to which every event is finished.
func (l *Ledger) Frontier() int64 {
	if first := l.runs.firstRun(); first != nil {
		return min(first.From, l.rowFloor()) - 1 // an earlier open event may be parked in a waiting row
	}
	if l.rows.Count > 0 {
		return l.rows.Floor - 1
	}
	return l.cursor
}

// Len returns the number of runs.
func (l *Ledger) Len() int { return l.runs.count }

// All yields the runs in ascending order. Do not modify the ledger while iterating.
func (l *Ledger) All() iter.Seq[Run] {
	return func(yield func(Run) bool) {
		for run := range l.runs.all() {
			if !yield(*run) {
				return
			}
		}
	}
}

// IsOpen reports whether the group has reached the event but not finished it. It ignores events in waiting rows; see
// [Ledger.Rows].
func (l *Ledger) IsOpen(sequence int64) bool { return l.findRun(sequence) != nil }

// findRun returns the run that contains the event, or nil.
func (l *Ledger) findRun(sequence int64) *Run {
	i := l.runs.findChunk(sequence)
	if i == len(l.runs.chunks) {
		return nil
	}
	c := &l.runs.chunks[i]
	run := &c.runs[c.findRun(sequence)]
	if run.From > sequence { // the event lies in the gap before the run
		return nil
	}
	return run
}

// OpenIn yields the open events from first to last in ascending order. Do not modify the ledger while iterating.
func (l *Ledger) OpenIn(first, last int64) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for run := range l.runs.all() {
			if run.From > last {
				return
			}
			for sequence := max(run.From, first); sequence <= min(run.To, last); sequence++ {
				if !yield(sequence) {
					return
				}
			}
		}
	}
}

// The SQL lag views in pgstore (count_ledger.sql) and mysqlstore duplicate Count.

// Count counts the open events as of now, which requires visiting every run.
func (l *Ledger) Count(now int64) Counts {
	counts := Counts{
		Waiting: l.rows.Count,
		Behind:  l.rows.Count - l.rows.Failed - l.rows.PutOff,
		PutOff:  l.rows.PutOff,
	}
	for run := range l.runs.all() {
		if run.inFlight(now) {
			counts.InFlight += run.len()
			continue
		}
		counts.Waiting += run.len()
		switch {
		case run.Attempt > 0: // failed or expired events are neither Behind nor PutOff
		case run.At == dueAtOnce:
			counts.Behind += run.len()
		default:
			counts.PutOff += run.len()
		}
	}
	return counts
}

// Clone returns a copy that shares no mutable state with l.
func (l *Ledger) Clone() *Ledger {
	return &Ledger{cursor: l.cursor, missed: l.missed, runs: l.runs.clone(), rows: l.rows}
}

// skipTo advances the cursor to last, finishing the new events on the way, and returns their number.
func (l *Ledger) skipTo(last int64) (skipped int64) {
	if last <= l.cursor {
		return 0
	}
	skipped = last - l.cursor
	l.cursor = last
	return skipped
}

// skipMissed skips the new events before first, which are no longer in the partition, and counts them as missed.
func (l *Ledger) skipMissed(first int64) int64 {
	missed := l.skipTo(first - 1)
	l.missed += missed
	return missed
}

// restoreCursor moves the cursor as a logged claim did (see Restore), unless it is already that far.
func (l *Ledger) restoreCursor(cursor, missed int64) {
	if cursor > l.cursor {
		l.missed += missed
		l.cursor = cursor
	}
}

// addNewRun appends a run that starts right after the cursor, and advances the cursor to the run's end.
func (l *Ledger) addNewRun(run *Run) {
	l.runs.push(run)
	l.cursor = run.To
}

// Rewind moves the cursor back to last. Call it if the log has lost the events after last, because new events will
// reuse their sequence numbers. It does not affect waiting rows.
func (l *Ledger) Rewind(last int64) {
	last = max(last, 0)
	if last < l.cursor {
		l.Finish([]Range{{last + 1, l.cursor}})
		l.cursor = last
		l.missed = min(l.missed, last) // the decoder rejects a count above the cursor
	}
}

// AddMissed adds n to [Ledger.Missed], but never raises it above the cursor.
func (l *Ledger) AddMissed(n int64) { l.missed = min(l.missed+max(n, 0), l.cursor) }

// Reset returns the ledger to the state that [New] creates: everything up to cursor is finished, and everything
// after it is new.
func (l *Ledger) Reset(cursor int64) {
	*l = *New(cursor)
}
