// Package storekit provides building blocks for store implementations, so that every store merges settings, answers
// queries and reports errors in the same way. You need it only to write your own store.
//
// For example, when an append repeats an ID that is already in the log, every store must ignore an identical event
// and reject a different one:
//
//	if err := storekit.CheckDuplicate(&stored, &given); err != nil {
//		return err // wraps rheo.ErrConflict
//	}
//
// [Query] answers queries for a store that can iterate over a partition, and [PlanQuery] prepares them for a
// database. [Hubs] notifies consumers of new events, [Combiner] batches concurrent appends, and [Lifetime] stops a
// store's background work when it is closed.
//
// # Delivery plans
//
// Most stores keep a [ledger.Ledger] per group and partition, and let package delivery do the rest. If you
// implement delivery yourself, use [NewFetch], [NewRenew], [NewSettle] and [Repair], which turn a request into a
// plan that modifies a ledger and produces deliveries or errors.
//
// Read the ledger under a lock, or with a version for compare-and-swap. Apply the plan, and then write the ledger
// and any new dead letters atomically. After a conflict, reread the ledger and apply the same plan again; only the
// last result counts. Plans are not safe for concurrent use.
//
// Package ledger defines the terms used here, such as claim, run, cursor and frontier.
package storekit

// A change here affects every store that uses the function, including third-party stores. Exported names must
// therefore keep their meaning, and new shared code belongs in internal/storeparts. Package storetest checks the
// behaviour through the stores.
