package ledger

import "cmp"

// The methods in this file change open events on behalf of a caller that has no lease on them, such as an operator or
// the store itself. They see only the ledger's runs, so if the store parks events in waiting rows, call them through
// package waiting, which loads the rows first.
//
// Package waiting also calls Finish for events that it is parking, which stay open. Finish must therefore do nothing
// except remove events from the runs.
//
// To add a repair, pass editRuns a function that changes one run. RetryNow and GiveUp leave leased events alone,
// because a handler may still be working on them; see TestRetryNowAndGiveUp.

// The consumer, pgstore's SQL and redisstore's strikes.lua duplicate ReasonGivenUp.

// ReasonGivenUp is the reason recorded for an event that an operator gave up on while it was in flight, or before
// it had failed.
const ReasonGivenUp = "given up by hand"

// RetryNow makes the events in the ranges due immediately if they are waiting for a retry or were deferred by a
// circuit breaker, and returns the number affected. The ranges must be ascending and disjoint.
func (l *Ledger) RetryNow(ranges []Range) int64 { return l.endWaits(ranges, false) }

// EndDelay is like [Ledger.RetryNow], but also applies to events that were released with a delay and have never failed.
func (l *Ledger) EndDelay(ranges []Range) int64 { return l.endWaits(ranges, true) }

func (l *Ledger) endWaits(ranges []Range, includesReleased bool) (n int64) {
	l.editRuns(ranges, Available, func(run Run) (changed Run, isOpen bool) {
		isAlreadyDue := run.At == dueAtOnce || run.At == dueAsRetry || run.isWoken()
		isDelayed := (run.Attempt > 0 || includesReleased) && !isAlreadyDue
		if isDelayed || run.isHeld() {
			n += run.len()
			run.endWait()
		}
		return run, true
	})
	return n
}

// GiveUp rejects the open events in the ranges that are not leased, and returns them for the dead-letter queue. For
// leased events, see [Ledger.GiveUpLeases]. The ranges must be ascending and disjoint.
func (l *Ledger) GiveUp(ranges []Range) (dead []Dead) {
	l.editRuns(ranges, Available, func(run Run) (changed Run, isOpen bool) {
		dead = appendDead(dead, Dead{From: run.From, To: run.To, Attempts: run.Attempt, Reason: cmp.Or(run.Reason, ReasonGivenUp)})
		return run, false
	})
	return dead
}

// editRuns calls change for each run in the given state, clipped to the ranges. The events get the state that change
// returns, or are finished if it returns false.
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
	l.runs.tightenDue()
}

// Finish marks the events in the ranges as finished, even if they are leased, without creating dead letters. The ranges
// must be ascending and disjoint. It reports whether the ledger changed.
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
