// Package storeparts contains code that this repository's stores share, but that third-party stores do not need. Some
// files merely re-export other internal packages, so that the stores need to import only this one.
//
// [Hubs] notifies consumers of new events, [Combiner] batches concurrent appends, and [Lifetime] stops a store's
// background work when it is closed.
//
// # Delivery plans
//
// [NewFetch], [NewRenew], [NewSettle] and [Repair] turn a request into a plan that modifies a [ledger.Ledger] and
// produces deliveries or errors. Package delivery reads the ledger under a lock, or with a version for
// compare-and-swap. It applies the plan, and then writes the ledger and any new dead letters atomically. After a
// conflict, it rereads the ledger and applies the same plan again; only the last result counts. Plans are not safe for
// concurrent use.
//
// Package ledger defines the terms used here, such as claim, run, cursor and frontier.
package storeparts
