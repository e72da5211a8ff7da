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
// Each file implements one subject of [rheo.Store]. format.go lists the keys. They and their values are in the
// databases of users, so they must stay readable. A transaction is the only lock. It may run again, and it remembers
// its first error, so single reads and writes return none (tx.go).
//
// The progress of a group in a partition is a ledger: its cursor and its open (unfinished) events. Package delivery
// changes it, and has the rules of fetching and settling.

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/storekit"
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
	// Update calls run in a serializable transaction, and commits it. After a conflict with another transaction, it may roll back
	// and call run again.
	Update(ctx context.Context, run func(Tx) error) error
}

// Tx is a transaction of a [DB]. It sees its own changes. Only one goroutine uses it.
//
// Keys are shorter than 512 bytes and are sorted byte by byte. Values are never empty. The store does not change the values that you
// return, and does not use them after the transaction.
type Tx interface {
	// Now returns the time. If several machines share the database, return the time of the database.
	Now() (time.Time, error)
	// Get returns the value of a key, or nil if there is none.
	Get(key string) ([]byte, error)
	// Scan returns the first entries with from <= key < to, sorted by key. It returns fewer than limit only if there are no more.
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

// backend has the methods that only Rheo calls. Because Store embeds it as an interface, they are not in its documentation.
type backend interface {
	rheo.Store
	rheo.Reorderer
	storeparts.DocumentKeeper
	store.HeartbeatKeeper
	store.LimitKeeper
	store.KeptCounter
	store.Notifier
}

// New returns a store that keeps everything in db. Give it a table, a bucket or a prefix of its own.
func New(db DB, options *Options) *Store {
	k := &kvStore{db: db}
	k.Engine = delivery.New(k.findDelivery)
	k.EditDocument = k.editDocument
	if options != nil {
		k.options = *options
	}
	return &Store{k}
}

// kvStore implements [rheo.Store]. Processes coordinate only through the transactions of the database.
type kvStore struct {
	storeparts.Documents
	*delivery.Engine
	db      DB
	options Options
	hubs    storekit.Hubs
	groups  storeparts.Cache // store.GroupName → *delivery.Group
}

// Capabilities implements [rheo.Store].
func (k *kvStore) Capabilities() store.Capabilities {
	return store.Capabilities{
		Guarantees: store.Guarantees{Durable: k.options.Durable, Shared: k.options.Shared, AtomicAppend: true},
		Mechanisms: []string{"serializable transactions"},

		RecordsChanges: true,
		WakesHeld:      true,
		StopsHandlers:  true,
		KeepsProgress:  true,
		KeepsOpen:      true,
	}
}

// Notify implements [store.Notifier], for changes by this process. Consumers find the changes of other processes by polling.
func (k *kvStore) Notify(stream string) (hints <-chan struct{}, stop func()) {
	return k.hubs.Stream(stream).Watch()
}
