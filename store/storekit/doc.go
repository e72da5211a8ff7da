// Package storekit has what several stores share. It is for people who write stores.
//
// Most stores keep a [ledger.Ledger] for each group and partition, and leave their delivery to package delivery. For that package, and for a
// store with its own procedure, this one turns a request into changes of a ledger
// ([NewFetch], [NewRenew], [NewSettle], [Repair]), and the result into deliveries and errors. The store reads the ledger under a
// lock, or with a version that it compares before it writes. Then it writes the ledger and the new dead letters in one step. If
// another writer was faster, read the ledger again and apply the same plan again: the last result counts. A plan is not safe for
// concurrent use.
//
// The package also answers queries on a store that can walk through a partition ([Query]), or prepares them for a database
// ([PlanQuery]). It sends hints about new events to consumers ([Hubs]), joins appends that arrive together ([Combiner]), and ends
// the work of a store when it is closed ([Lifetime]).
package storekit
