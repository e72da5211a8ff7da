// Package storekit keeps stores from differing by accident. All stores must merge settings, answer queries and report errors in
// the same way, and each would otherwise need its own code for that. It is for people who write stores.
//
// For example, an append has an ID that the log already has. Every store must ignore the event if it is the same, and refuse it if
// it differs:
//
//	if err := storekit.CheckDuplicate(&stored, &given); err != nil {
//		return err // wraps rheo.ErrConflict
//	}
//
// Most stores keep a [ledger.Ledger] for each group and partition, and leave their delivery to package delivery. For that
// package, and for a store with its own procedure, storekit turns a request into a plan that changes a ledger ([NewFetch],
// [NewRenew], [NewSettle], [Repair]), and the result into deliveries and errors. The store reads the ledger under a lock, or
// with a version that it compares before it writes. Then it writes the ledger and the new dead letters in one step. If
// another writer was faster, read the ledger again and apply the same plan again: the last result counts. A plan is not safe
// for concurrent use.
//
// The package also answers queries on a store that can walk through a partition ([Query]), or prepares them for a database
// ([PlanQuery]). It sends hints about new events to consumers ([Hubs]), joins appends that arrive together ([Combiner]), and ends
// the work of a store when it is closed ([Lifetime]).
//
// Package ledger defines the terms, such as claim, run, cursor and frontier. A change here reaches each store that uses
// the function, including the stores of other people. So exported names keep their meaning, and new shared code goes to
// internal/storeparts. Package storetest checks the behaviour through the stores.
package storekit
