package ledger

import (
	"errors"
	"fmt"
)

// A replay reopens finished events so that they are redelivered, without moving the cursor. With the cursor at 4500,
// replaying 1..1000 adds a single run and leaves 1001..4500 unchanged. Scattered events need one run each, which is why
// ReopenEach has a limit.
//
// A replay revokes the leases in its range, so that a handler that started before the replay can't finish the event. It
// never reopens an event beyond the cursor, which would then be delivered twice. replay_test.go checks both rules.

// ErrTooManyRuns is returned by ReopenEach if the ranges would fragment the ledger into too many runs.
var ErrTooManyRuns = errors.New("ledger: too many runs")

// Reopen makes the events from..to available immediately, whatever their state, resetting their attempts and
// revoking any leases. Events that were never offered are unaffected.
func (l *Ledger) Reopen(from, to int64) {
	e := l.runs.newEditor()
	l.reopenRange(&e, Range{from, to})
	e.close()
}

// ReopenEach is like Reopen for several ranges, which must be ascending and must not overlap. If the ledger would
// end up with more runs than before and more than maxRuns, ReopenEach returns [ErrTooManyRuns] and changes nothing.
// If maxRuns is below 1, there is no such limit.
func (l *Ledger) ReopenEach(ranges []Range, maxRuns int) error {
	reopened := l.runs.clone() // edit a copy, because we only know the number of runs afterwards
	e := reopened.newEditor()
	for _, r := range ranges {
		l.reopenRange(&e, r)
	}
	e.close()
	if maxRuns > 0 && reopened.count > max(maxRuns, l.runs.count) {
		return fmt.Errorf("%w: reopening %d ranges would make %d runs, and the limit is %d", ErrTooManyRuns, len(ranges), reopened.count, maxRuns)
	}
	l.runs = reopened
	return nil
}

func (l *Ledger) reopenRange(e *editor, r Range) {
	from := max(r.From, 1)
	to := min(r.To, l.cursor)
	if from <= to {
		e.overwriteRange(Run{From: from, To: to, State: Available})
	}
}
