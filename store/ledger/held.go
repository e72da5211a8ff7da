package ledger

// While its circuit breaker is open, a consumer defers events by releasing them with a long delay. We call these events
// "held". When the breaker closes, Wake must cancel exactly these delays and leave alone the delays that handlers asked
// for, so held events need a mark.
//
// The mark is encoded in the due time. That way it needs no field in ledgers or rows, and it disappears as soon
// as any process settles the event again:
//
//	mark   At of the available run                                    set by
//	held   microsecond 999,983 of any second, as in 14:30:07.999983   DueAt
//	woken  microsecond 999,979 of 1970, so the event is due at once   endWait
//	none   any other time                                             DueAt, which avoids the held microsecond
//
// Both numbers are stored, so they must not change. TestOnlyHeldEventsAreWoken checks the marks.

const (
	microsecondsPerSecond = 1_000_000
	heldMicrosecond       = 999_983
	wokenAt               = 999_979
)

// DueAt returns the NotBefore value for an event that should be redelivered at the given time. If the circuit
// breaker is deferring the event, the result may be up to a second later.
func DueAt(at int64, isHeld bool) int64 {
	switch {
	case isHeld:
		untilMark := (heldMicrosecond - at%microsecondsPerSecond + microsecondsPerSecond) % microsecondsPerSecond
		return at + untilMark
	case hasHeldMark(at): // an ordinary due time that happens to look like the mark
		return at + 1
	}
	return at
}

func hasHeldMark(at int64) bool { return at%microsecondsPerSecond == heldMicrosecond }

// isHeld reports whether a circuit breaker has deferred the events and they have not been woken since.
func (r *Run) isHeld() bool { return r.State == Available && hasHeldMark(r.At) }

// isWoken reports whether a circuit breaker deferred the events and that delay was cut short.
func (r *Run) isWoken() bool { return r.State == Available && r.At == wokenAt }

// endWait makes an available run due immediately, in a way that lets the next claim tell whether a circuit breaker had
// deferred it. Either way the run keeps a due time, so it shares fetches with new events like any other due retry.
func (r *Run) endWait() {
	if r.isHeld() {
		r.At = wokenAt
	} else {
		r.At = dueAsRetry
	}
}

// Wake makes the events in the ranges due immediately if a circuit breaker deferred them, and returns the number
// affected. The ranges must be ascending and disjoint.
func (l *Ledger) Wake(ranges []Range) (n int64) {
	l.editRuns(ranges, Available, func(run Run) (changed Run, isOpen bool) {
		if run.isHeld() {
			n += run.len()
			run.endWait()
		}
		return run, true
	})
	return n
}
