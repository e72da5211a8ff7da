// Package storekit has the helpers that a store needs besides packages settings and delivery, so that every store
// answers queries, describes progress and treats duplicates in the same way. You need it only to write your own store.
//
// For example, when an append repeats an ID that is already in the log, every store must ignore an identical event
// and reject a different one:
//
//	if err := storekit.CheckDuplicate(&stored, &given); err != nil {
//		return err // wraps rheo.ErrConflict
//	}
package storekit
