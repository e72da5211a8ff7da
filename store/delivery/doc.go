// Package delivery spares each store the hardest part of its work. Many processes fetch from one group at the same time. They must
// not lease the same event, and must skip none, even if one of them dies or the database loses its last writes. The rules for that
// are the same on every database. So this package implements Fetch, Renew, Settle, Repair, Seek and Pending once, for all stores
// that keep a [ledger.Ledger] for each group and partition. It is for people who write stores.
//
// For example, a group has finished the events up to 20, the partition ends at 100, and a consumer fetches 10 events:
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
//   - A step is one try to read, change and write ledgers. Its edit fills in the options of one [Write], and a
//     [Change] for each ledger. Only a ledger that is marked as changed is written.
//   - A swap is a compare-and-swap on the version of a row.
//   - A poll reads, without locks, which partitions have work.
//   - A claim is the part of a fetch that leases events in one partition. A batch has the claims of one step.
//   - A skipped event is finished or set aside without a handler, and counted in the fetch's report. That is progress,
//     so it ends the fetch.
//   - A suspect is a possible poison message, which is leased alone; see [ledger.MaxStrikes].
//   - A note is an acknowledgement that a user's transaction has stored, and that is not yet in the ledger.
//   - Waiting rows have the events that were moved out of a ledger while they wait. The rows of one key are a lane.
//   - A pass is one try of a fetch over its partitions, in one or more steps.
//   - A tick is a time on a logical clock that orders a process's reads and writes of one group.
//   - A group is shared if other processes had leases at the last fetch of this one.
//
// # What a store provides
//
// A store embeds an [Engine], and gives it a [Storage] for each group. The storage reads and writes, and decides
// nothing. The engine asks for all ledgers of a step in one call, and passes all its changes in one call, so that the
// store can send each in one round trip.
//
// A storage writes in one of two ways, or in both. A [Locker] locks ledgers while the engine changes them. A [Swapper] writes a ledger
// only if it still has the version that was read. For a Swapper the engine caches ledgers, and tries the cheapest way first:
//
//  1. Swap ledgers from the cache.
//  2. Load what is due, and swap it.
//  3. Lock the ledgers that others have changed meanwhile. Without a Locker, load and swap them again.
//
// A storage that is also a [WaitingReader] lets any number of events wait.
//
// # The rules
//
// PostgreSQL repeats the rules of delivery in SQL, and Redis in Lua. Change all three: docs/design/rules.md has the
// files for each rule.
//
// An event counts as finished only with proof. A fetch finishes an event without a handler in three cases: the stored filter
// excludes it, the store returns it as erased, or a read does not find it after its lease was written. An earlier read is no
// proof, because it may come from a replica that lags. An event beyond the end of the partition is never finished.
//
// What a process remembers may be wrong, because a failover or a restore can take the database back in time. Versions are
// random, and so never repeat: if the stored ledger still has the version that the process knows, the database has lost
// nothing that came before that version. So the process remembers the end of the log and the keys of events together with
// the version. It also remembers the configuration of the group, and a write that relies on it checks that it is still the
// stored one.
//
// A fetch returns no event that it has not read and checked. If it fails after it has leased events, it returns
// [rheo.ErrAmbiguous]. But if it has already found something that the next fetch would not find again, such as missed
// events, it returns its report without the error, so that the finding is not lost.
package delivery
