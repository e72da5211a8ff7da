package ledger

import "time"

// This file detects poison messages: events that crash the process that handles them. A crashed process can't report
// anything, so the only evidence is an expired lease. When a claim takes over such a lease, afterExpiry adds "strikes"
// to the event:
//
//	strikes  the event                                  if its lease expires
//	0, 1     is leased together with others             each of them gets 1 more
//	2 to 9   is a suspect, and is handled alone         it gets 4 more
//	10       is dead-lettered by the next claim
//
// Strikes are stored, and Redis and PostgreSQL duplicate these numbers in Lua and SQL. TestEventThatEndsItsProcess
// follows one event through the table.

// Strikes detect poison messages. An event gets a strike when its lease expires, and becomes a dead letter at
// MaxStrikes. A suspect gets several strikes at a time, because it was handled alone and is almost certainly the
// cause of the crash.
const (
	MaxStrikes      = 10
	suspectStrikes  = 2
	strikesTogether = 1
	strikesAlone    = 4
)

// highestStrikes caps the strike counter, and the decoder rejects anything higher. Expired leases can raise it only to
// 13, which leaves 15 free to mark an event that an operator has given up on (give_up.go).
const highestStrikes = 15

// SuspectDelay is how long, in microseconds, suspects are hidden from other processes after a fetch finds them.
// This gives the fetching process time to lease them with [Claim.Alone].
const SuspectDelay = int64(30 * time.Second / time.Microsecond)

func (r *Run) isSuspect() bool { return r.Strikes >= suspectStrikes }

// afterExpiry returns the available run that a leased run turns into when its lease expires. An expiry adds strikes,
// but doesn't count as a failed attempt.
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
