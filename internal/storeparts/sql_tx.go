package storeparts

import "github.com/rheo-go/rheo"

// SQLBinder is a store that accepts the transactions of [rheo.NewTransactor].
type SQLBinder interface {
	// BindSQL is like the Bind method of [rheo.Tx]. Only Rheo calls it.
	BindSQL(tx rheo.SQLExecutor) (rheo.Store, error)
}
