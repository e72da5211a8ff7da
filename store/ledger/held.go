package ledger

// While its circuit breaker is open, a consumer holds back (defers) events: it releases them with a long delay. When
// the breaker closes, some process must end exactly these delays (Wake), and none that a handler has asked for. So the
// ledger marks the events that were held back.
//
// The mark is encoded in that time. So it needs no field in ledgers and rows, processes of earlier releases can read it, and it is gone
// as soon as any process settles the event again:
//
//	mark   At of the available run                                    set by
//	held   microsecond 999,983 of any second, as in 14:30:07.999983   DueAt
//	woken  microsecond 999,979 of 1970, so the event is due at once   endWait
//	none   any other time                                             DueAt, which avoids the held microsecond
//
// Other code of this package asks isHeld and isWoken. ledger_to_rows.go of pgstore recognizes the held mark because
// DueAt(t, false) changes no other time. The two numbers are stored, so they must not change.
// TestOnlyHeldEventsAreWoken checks the marks.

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
	case hasHeldMark(at): // by chance
		return at + 1
	}
	return at
}

func hasHeldMark(at int64) bool { return at%microsecondsPerSecond == heldMicrosecond }

// isHeld reports whether an open circuit breaker has deferred the events, and nobody has woken them.
func (r *Run) isHeld() bool { return r.State == Available && hasHeldMark(r.At) }

// isWoken reports whether the events were held, and their wait was ended early.
func (r *Run) isWoken() bool { return r.State == Available && r.At == wokenAt }

// endWait makes an available run due at once. The next claim can still tell whether it was held.
func (r *Run) endWait() {
	if r.isHeld() {
		r.At = wokenAt
	} else {
		r.At = dueAtOnce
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
