package ledger

import "cmp"

// These methods change open events for a caller that holds no lease on them. That may be an operator, or the store
// itself. Package waiting also calls Finish for events that move into rows and stay open, so Finish must do nothing but
// remove them from the runs.
//
// They see only the ledger's runs. A store may have moved other open events out of the ledger, into waiting rows. In
// that case, call these methods through package waiting, which loads the rows first.
//
// To add a repair, pass editRuns a function that changes one run. It does the splitting and merging of runs, with the editor of edit.go.
// A handler may still work on a leased event, so RetryNow and GiveUp leave those alone; see TestRetryNowAndGiveUp.

// The consumer, pgstore's SQL and redisstore's strikes.lua duplicate this string.

// ReasonGivenUp is the reason recorded for an event that an operator gave up on while it was in flight, or before
// it had failed.
const ReasonGivenUp = "given up by hand"

// RetryNow makes the events in the ranges due immediately if they are waiting for a retry or were deferred by a
// circuit breaker, and returns the number affected. The ranges must be ascending and disjoint.
func (l *Ledger) RetryNow(ranges []Range) (n int64) {
	l.editRuns(ranges, Available, func(run Run) (changed Run, isOpen bool) {
		// Attempt counts the failures, and At is the due time. A woken run was held, and is due already.
		waitsForRetry := run.Attempt > 0 && run.At != dueAtOnce && !run.isWoken()
		if waitsForRetry || run.isHeld() {
			n += run.len()
			run.endWait()
		}
		return run, true
	})
	return n
}

// GiveUp rejects the open events of the ranges that are not leased, and returns them for the dead-letter queue. For leased events, see
// [Ledger.GiveUpLeases]. The ranges are ascending and do not overlap.
func (l *Ledger) GiveUp(ranges []Range) (dead []Dead) {
	l.editRuns(ranges, Available, func(run Run) (changed Run, isOpen bool) {
		dead = appendDead(dead, Dead{From: run.From, To: run.To, Attempts: run.Attempt, Reason: cmp.Or(run.Reason, ReasonGivenUp)})
		return run, false
	})
	return dead
}

// editRuns calls change for each run in the given state, cut to the part that lies in the ranges. If change returns false, these
// events are finished. Otherwise they get the state that it returns.
func (l *Ledger) editRuns(ranges []Range, state State, change func(run Run) (changed Run, isOpen bool)) {
	e := l.runs.newEditor()
	for _, r := range ranges {
		e.seek(max(r.From, 1))
		for e.more() && e.current.From <= r.To {
			run := e.current
			run.To = min(run.To, r.To)
			if run.State != state {
				e.keepThrough(run.To)
				continue
			}
			changed, isOpen := change(run)
			switch {
			case !isOpen:
				e.dropThrough(run.To)
			case changed != run:
				e.replaceThrough(run.To, changed)
			default:
				e.keepThrough(run.To)
			}
		}
	}
	e.close()
	l.runs.tightenDue() // recomputes the cached time at which the first run is due
}

// Finish marks the events of the ranges as finished, even if they are leased, and makes no dead letters. The ranges are ascending and do
// not overlap. It reports whether the ledger has changed.
func (l *Ledger) Finish(ranges []Range) (changed bool) {
	e := l.runs.newEditor()
	for _, r := range ranges {
		e.seek(max(r.From, 1))
		for e.more() && e.current.From <= r.To {
			e.dropThrough(min(e.current.To, r.To))
			changed = true
		}
	}
	e.close()
	l.runs.tightenDue()
	return changed
}
