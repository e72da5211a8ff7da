package ledger

import "time"

// This file has the score that finds poison messages: events that crash the process that handles them. A crash reports
// nothing, so the only sign is a lease that expires. A claim calls afterExpiry when it takes over such a lease.
//
//	strikes  the event                                  if its lease expires
//	0, 1     is leased together with others             it gets 1 more, as the others do
//	2 to 9   is a suspect, and is handled alone         it gets 4 more
//	10       becomes a dead letter with the next claim
//
// Strikes are stored, and Redis and PostgreSQL have the same numbers in Lua and SQL, so change them there, too.
// TestEventThatEndsItsProcess follows one event through the table.

// Strikes detect poison messages. An event gets a strike when its lease expires, and becomes a dead letter at
// MaxStrikes. A suspect gets several strikes at a time, because it was handled alone and is almost certainly the
// cause of the crash.
const (
	MaxStrikes      = 10
	suspectStrikes  = 2
	strikesTogether = 1
	strikesAlone    = 4
)

// highestStrikes is where strikes stop counting. The decoder refuses a higher number. Expiries lead to 13 at most, so 15 can mark
// an event that an operator has given up (give_up.go).
const highestStrikes = 15

// SuspectDelay is how long, in microseconds, suspects are hidden from other processes after a fetch finds them.
// This gives the fetching process time to lease them with [Claim.Alone].
const SuspectDelay = int64(30 * time.Second / time.Microsecond)

func (r *Run) isSuspect() bool { return r.Strikes >= suspectStrikes }

// afterExpiry returns a leased run (a range of events in the same state) as it is after its lease has expired. That costs strikes,
// but does not count as an attempt.
func (r *Run) afterExpiry() Run {
	added := strikesTogether
	if r.Alone {
		added = strikesAlone
	}
	return Run{
		From: r.From, To: r.To, State: Available,
		Attempt: r.Attempt - 1, Strikes: min(r.Strikes+added, highestStrikes), Reason: r.Reason,
	}
}
