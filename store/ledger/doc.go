// Package ledger tracks one group's progress in one partition: which events it has been offered, which consumers
// have leased them, and which are finished. You need it only to write your own store.
//
// The package has no I/O, clock or goroutines; you pass the time as an argument, in Unix microseconds. A store
// keeps one [Ledger] per stream, group and partition. Ledgers are not safe for concurrent use, so guard each change
// with a mutex, a row lock or a compare-and-swap on the encoded form.
//
// # The model
//
// A ledger consists of a cursor and a list of runs. Events after the cursor are new, and all others are either open
// or finished.
//
//   - The cursor is the highest sequence number ever offered to the group.
//   - A run is a range of open events in the same state, either available or leased. No run extends beyond the
//     cursor.
//   - An event at or before the cursor that is not in a run is finished, unless package waiting has moved it into a
//     row; see [Rows]. The ledger does not remember whether it was acknowledged or rejected. It reports each
//     rejected event once, as [Dead], and the store writes the dead letter.
//   - The frontier is the committed offset: every event up to it is finished. It is not stored, because it lies
//     just before the first run.
//
// A ledger's size therefore depends only on its runs. A million acknowledged events cost nothing, and a hundred
// events leased by one fetch form a single run that disappears when they are settled.
//
//	          fetch                     ack, reject, nack on the last attempt
//	available ─────▶ leased ──────────────────────────────────────▶ finished
//	    ▲              │                                                │
//	    ├──────────────┘ nack, release                                  │
//	    └────────────── replay (Reopen, also from leased) ◀─────────────┘
//
// After a lease expires, its consumer can still settle or renew it until another fetch takes the event. That fetch
// records a strike rather than a failed attempt, and repeated strikes mark the event as a suspect: a possible
// poison message that is leased on its own. See [MaxStrikes]. An event that is given up in flight stays leased
// until its handler stops; see [Ledger.GiveUpLeases].
//
// # Fencing
//
// A claim is the part of a fetch that leases events in one ledger. Its ID, which must never have been used for that
// ledger before, is the fencing token. Settlements and renewals name their claim, and if the event is no longer
// leased under it, they report the lease as lost and change nothing. Reopening an event revokes its lease.
package ledger

// # Terms in the source
//
//   - A slot is room for one event in a claim, so a claim with Max 100 has 100 slots.
//   - A run is due at its time At, when its delay has elapsed or its lease has expired.
//   - A suspect is an event with so many strikes that it may be a poison message. It is leased alone.
//   - An event is held if a circuit breaker has deferred it, and woken if that delay was cut short.
//   - The editor (edit.go) is the iterator that splits and merges runs.
//
// # Copies in SQL and Lua
//
// Redis and PostgreSQL reimplement the rules for claims, renewals, settlements and repairs, and docs/design/rules.md
// lists the files that must change together. mysqlstore's rheo_lag view also decodes ledgers.
//
// # Invariants
//
// Every method preserves these, whatever its arguments:
//
//  1. Runs are ascending and disjoint, and lie within 1..cursor.
//  2. Adjacent runs differ in more than their sequences, so each state has exactly one representation and encoding.
//  3. A leased run has Attempt >= 1. An available run has Attempt >= 0, and neither a claim nor a consumer.
//  4. Only Reset, Rewind and UnmarshalBinary move the cursor back. Claim, OpenNew and Restore advance it only over
//     events that they put into a run or deliberately finish.
//  5. Only Load, Reopen, ReopenEach, Restore, Rewind and Reset can reopen a finished event.
//
// # Cost
//
// Runs are stored in chunks of at most 64, and an operation rewrites only the chunks that it changes, once each. It
// finds them by binary search or by their earliest due time. While nothing is due, claiming new events touches only the
// last run.
