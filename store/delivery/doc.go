// Package delivery has the procedure of fetch, renew, settle, repair, seek and pending, for all stores that keep a [ledger.Ledger] for each
// group and partition. It is for people who write stores.
//
// A store embeds an [Engine], and gives it a [Storage] for each group. The storage reads and writes, and decides nothing. Each call carries a
// whole step, so that the store can send it in one round trip.
//
// A storage writes in one of two ways, or in both. A [Locker] locks ledgers while the engine changes them. A [Swapper] writes a ledger
// only if it still has the version that was read. For a Swapper the engine caches ledgers, and tries the cheapest way first:
//
//  1. Swap ledgers from the cache.
//  2. Load what is due, and swap it.
//  3. Lock the ledgers that others have changed meanwhile. Without a Locker, load and swap them again.
//
// If the storage is also a [Leaser], its database leases new events in step 2, and a settlement or renewal that has lost a race swaps again.
// So the usual calls hold no lock across the network.
//
// A storage that is also a [WaitingReader] lets any number of events wait.
//
// # The rules
//
// Finished needs proof. A fetch passes an event without a handler only if the stored filter excludes it, if the store returns it as erased, or
// if it is not found by a read that follows the write of its lease. An event beyond the end of the partition is never finished.
//
// What a process remembers is a hint, because a database can go back in time. Versions are random, so a ledger that still has its version
// has the same past. The end of the log and the keys of events are kept with that version. The write checks the configuration.
//
// A fetch returns no event that it has not read and checked. If it fails after it has leased events, it returns [rheo.ErrAmbiguous]. If its
// report has something that the next fetch would not find again, it returns the report without the error.
package delivery
