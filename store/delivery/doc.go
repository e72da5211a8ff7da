// Package delivery implements Fetch, Renew, Settle, Repair, Seek and Pending for any store that keeps a
// [ledger.Ledger] per group and partition. You need it only to write your own store.
//
// Delivery is the hardest part of a store. Many processes fetch from the same group at once, and they must never
// lease the same event or skip one, even if a process dies or the database loses its latest writes. The rules for
// this are the same on every database, so this package's engine makes the decisions and your store only reads and
// writes.
//
// For example, suppose that a group has finished the events up to 20, the partition ends at 100, and a consumer
// fetches 10 events:
//
//	the store   reads the ledger: cursor 20, nothing open
//	the engine  changes it: cursor 30, events 21..30 leased
//	the store   writes the ledger, unless another process has changed it, and reads the events 21..30
//	the engine  checks these events, and returns them
//
// # Terms
//
//   - A ledger is a group's state in one partition: a cursor, after which events are new, and the open (unfinished)
//     events with their leases. A [Row] is a stored ledger with its random version.
//   - A step is one attempt to read, modify and write ledgers. It produces a [Write] with a [Change] for each
//     modified ledger.
//   - A swap is a compare-and-swap on a row's version.
//   - A suspect is a possible poison message, which is leased on its own; see [ledger.MaxStrikes].
//   - A [Note] is an acknowledgement that a user's transaction has stored, but that is not in the ledger yet.
//   - Waiting rows contain events that were moved out of a ledger while they wait.
//
// # What a store provides
//
// Your store embeds an [Engine] and gives it a [Storage] for each group. The engine requests all of a step's
// ledgers in one call and passes all its changes in another, so each can take a single round trip.
//
// A storage must support at least one of two ways to write. A [Locker] locks ledgers while the engine modifies
// them, and a [Swapper] writes a ledger only if its version is unchanged. With a Swapper, the engine caches ledgers
// and tries the cheapest approach first:
//
//  1. Swap ledgers from the cache.
//  2. Load the ledgers that have due events, and swap them.
//  3. Lock any ledgers that others changed in the meantime or, without a Locker, load and swap them again.
//
// A storage that also implements [WaitingReader] can have any number of waiting events.
//
// # What the engine guarantees
//
// A fetch finishes an event without delivering it in only three cases: the stored filter excludes it, the store
// returns it as erased, or a read made after its lease was written does not find it. An earlier read proves
// nothing, because it may come from a lagging replica. An event beyond the end of the partition is never finished.
//
// Caches are validated, because a failover or restore can take the database back in time. Versions are random and
// never repeat, so if the stored ledger still has the cached version, the database has lost nothing that preceded
// it. The engine therefore ties the cached end of the log and the cached event keys to that version. It also caches
// the group's configuration, and any write that relies on it checks that it is still current.
//
// A fetch returns only events that it has read and checked. If it fails after leasing events, it returns
// [rheo.ErrAmbiguous]. However, if it has already found something that the next fetch would not, such as missed
// events, it returns its report instead of failing so that the finding is not lost.
package delivery

// PostgreSQL duplicates the delivery rules in SQL, and Redis in Lua, so change all three together. docs/design/rules.md
// lists the files for each rule.
//
// More terms used in the source:
//
//   - An edit is the function that modifies a step's ledgers. Only the ledgers that it marks as changed are written.
//   - A poll is a lock-free read that finds the partitions with work.
//   - A claim is the part of a fetch that leases events in one partition. A batch contains one step's claims.
//   - A skipped event is finished or set aside without reaching a handler, and counted in the fetch's report. Skipping
//     counts as progress, so it ends the fetch.
//   - A lane is the queue of one key's waiting rows.
//   - A pass is one sweep of a fetch over its partitions, in one or more steps.
//   - A tick is a time on the logical clock that orders a process's reads and writes of one group.
//   - A group is shared if other processes held leases at the time of this process's last fetch.
