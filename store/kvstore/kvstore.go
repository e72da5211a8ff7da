// Package kvstore builds a store on top of any key-value database with sorted keys and serializable transactions.
// Use it if Rheo does not support your database and you would rather not implement all of [rheo.Store]. It is
// slower than the dedicated stores, and cannot append or acknowledge events in your own transactions.
//
// # Set-up
//
// Implement [DB] and [Tx] for your database, and this package does the rest:
//
//	var db kvstore.DB = yourDatabase{}
//	client := rheo.New(kvstore.New(db, nil), nil)
//
// See docs/guides/own-store.md in the repository for an implementation that uses bbolt.
package kvstore

// # Changing the source
//
// Each file implements one part of [rheo.Store], and format.go lists the keys. Keys and values end up in users'
// databases, so they must stay readable. Transactions are the only form of locking, and the database may run a
// transaction's function more than once. A transaction remembers its first error, which is why individual reads and
// writes don't return errors (tx.go).
//
// A group's progress in a partition is a ledger, which holds its cursor and its open (unfinished) events. Package
// delivery updates the ledgers, and implements fetching and settling.

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
)

// DB is your database. It must be safe for concurrent use.
//
// If run returns an error, roll back and return that error. Your own errors should wrap [rheo.ErrUnavailable] if a
// retry may help, or [rheo.ErrRefused] if not. Both promise that nothing was changed. If you wrap neither, a failed
// commit counts as [rheo.ErrAmbiguous], and all other errors count as [rheo.ErrUnavailable].
type DB interface {
	// View calls run in a read-only transaction, which must see a consistent snapshot that includes all earlier
	// commits.
	View(ctx context.Context, run func(Tx) error) error
	// Update calls run in a serializable transaction, and commits it. After a conflict with another transaction, it may
	// roll back and call run again.
	Update(ctx context.Context, run func(Tx) error) error
}

// Tx is a transaction in a [DB]. It must see its own changes, and is used by only one goroutine.
//
// Keys are shorter than 512 bytes and must be sorted byte by byte. Values are never empty. The store does not modify
// the values that you return, or use them after the transaction.
type Tx interface {
	// Now returns the current time. If several machines share the database, use the database's clock.
	Now() (time.Time, error)
	// Get returns a key's value, or nil if the key does not exist.
	Get(key string) ([]byte, error)
	// Scan returns up to limit entries with from <= key < to, in key order. It must return fewer than limit only if the
	// range has no more entries.
	Scan(from, to string, limit int) ([]Entry, error)
	// Put sets the value of a key.
	Put(key string, value []byte) error
	// Delete removes a key, if it exists.
	Delete(key string) error
}

// Entry is a key and its value.
type Entry struct {
	Key   string
	Value []byte
}

// Options declares what your database guarantees. The conformance suite runs more cases for each guarantee.
type Options struct {
	// Durable indicates that commits survive a restart of the process. Default: false.
	Durable bool
	// Shared indicates that processes on several machines can use the database. Default: false.
	Shared bool
}

// Store keeps events in a [DB]. Pass it to [rheo.New]. It is safe for concurrent use.
type Store struct{ backend }

// backend lists the methods that only Rheo calls. Store embeds them as an interface to keep them out of its
// documentation.
type backend interface {
	rheo.Store
	rheo.Reorderer
	storeparts.DocumentKeeper
	store.HeartbeatKeeper
	store.LimitKeeper
	store.KeptCounter
	store.Notifier
}

// New returns a store that keeps all of its data in db. Give the store its own table, bucket or key prefix.
func New(db DB, options *Options) *Store {
	k := &kvStore{db: db}
	k.Engine = delivery.New(k.findDelivery)
	k.EditDocument = k.editDocument
	k.Sync = k.SyncFetches
	if options != nil {
		k.options = *options
	}
	return &Store{k}
}

// kvStore implements [rheo.Store]. Processes coordinate only through the database's transactions.
type kvStore struct {
	storeparts.Documents
	*delivery.Engine
	db      DB
	options Options
	hubs    storeparts.Hubs
	groups  storeparts.Cache // store.GroupName → *delivery.Group
}

// Capabilities implements [rheo.Store].
func (k *kvStore) Capabilities() store.Capabilities {
	return store.Capabilities{
		Guarantees: store.Guarantees{Durable: k.options.Durable, Shared: k.options.Shared, AtomicAppend: true},
		Mechanisms: []string{"serializable transactions"},

		RecordsChanges:     true,
		WakesHeld:          true,
		StopsHandlers:      true,
		KeepsProgress:      true,
		IgnoresMaxAttempts: true,
		KeepsOpen:          true,
	}
}

// Notify implements [store.Notifier], but only for changes made by this process. Consumers find other processes'
// changes by polling.
func (k *kvStore) Notify(stream string) (wakeups <-chan struct{}, stop func()) {
	return k.hubs.Stream(stream).Watch()
}
