// Package ledger keeps the state of one group in one partition: which events the group has been offered, which consumer has
// leased them, and which are finished.
//
// The package has no I/O, no clock and no goroutines. You pass the time as an argument, in Unix microseconds. A [Ledger] is not
// safe for concurrent use. A store keeps one for each stream, group and partition, and guards each change with a mutex, a row
// lock, or a compare-and-swap of the encoded form.
//
// # The model
//
// A ledger is a cursor and a list of runs. An event is new if it lies after the cursor, and otherwise open or finished.
//
//   - The cursor is the highest sequence that the group was ever offered.
//   - A run is a range of open events in the same state: available or leased. No run goes beyond the cursor.
//   - An event up to the cursor that is in no run is finished: acknowledged or rejected. The ledger does not keep which. It
//     returns rejected events once, as [Dead], and the store writes their dead letters.
//   - The exception is an open event that package waiting has moved into a row of the store; see [Rows].
//   - All events up to the frontier are finished: it is the committed offset. It is not stored, because it is just
//     before the first run.
//
// So the size of a ledger depends only on its runs. A million acknowledged events cost nothing. A hundred events that one fetch
// has leased are one run, and settling them removes it.
//
//	          fetch                     ack, reject, nack on the last attempt
//	available ─────▶ leased ──────────────────────────────────────▶ finished
//	    ▲              │                                                │
//	    ├──────────────┘ nack, release                                  │
//	    └────────────── replay (Reopen, also from leased) ◀─────────────┘
//
// If a lease expires, its consumer can still settle or renew it until another fetch takes the event. That fetch counts a strike,
// not an attempt; see [MaxStrikes]. An event that a person gives up in flight stays leased until its handler has stopped; see
// [Ledger.GiveUpLeases].
//
// # Fencing
//
// A claim is the step of a fetch that leases events in one ledger. It has a number that was never used for this ledger,
// its fencing token. Settling and renewing name the claim. If an event is no longer leased under it, they report the
// lease as lost, and do not change it. Reopening an event ends its lease.
//
// # Terms in the source
//
//   - A place is room for one event in a claim: a claim with Max 100 has 100 places.
//   - A run is due at its time At, when its delay is over or its lease expires.
//   - A suspect is an event with so many strikes that it may be a poison message. It is leased alone.
//   - An event is held if a circuit breaker has deferred it, and woken if that wait was ended early.
//   - The editor (edit.go) is the iterator that splits and joins runs.
//
// # Copies in SQL and Lua
//
// Redis and PostgreSQL repeat the rules of claims, renewals, settlements and repairs. docs/design/rules.md names the
// files that change together. SQL of pgstore and mysqlstore also decodes ledgers, and that of pgstore encodes them.
//
// # Invariants
//
// These are true after every method, with any arguments:
//
//  1. Runs are ascending and disjoint, and lie within 1..cursor.
//  2. Two runs that touch differ in more than their sequences. So a state has one representation, and one encoding.
//  3. A leased run has Attempt >= 1. An available run has Attempt >= 0, and neither a claim nor a consumer.
//  4. The cursor never moves down, except by Reset, Rewind and UnmarshalBinary. Claim, OpenNew and Restore move it up only past
//     events that they put into a run or finish on purpose.
//  5. A finished event stays finished, except by Load, Reopen, ReopenEach, Restore, Rewind and Reset.
//
// # Cost
//
// The runs are kept in chunks of at most 64. An operation rewrites only the chunks that it changes, and each of them once. It
// finds them by binary search, or by a summary that says when something in the chunk is due. While nothing is due, claiming new
// events looks only at the last run.
package ledger
