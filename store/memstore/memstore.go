// Package memstore stores events in memory, so that you can test code that uses Rheo without starting a database or
// cleaning up afterwards. Each new store is empty, and everything is lost when the process exits.
//
// # Set-up
//
// There is nothing to install or close:
//
//	client := rheo.New(memstore.New(nil), nil)
//	orders, err := client.EnsureStream(ctx, "orders", nil)
//
// Package [github.com/rheo-go/rheo/rheotest] does this for you, and adds helpers for testing handlers. The memory
// store does not support transactions, so test transactional code with pgstoretest, mysqlstoretest or
// sqlitestoretest.
package memstore

// # Changing the source
//
// Each file implements one subject of [rheo.Store] or of its optional interfaces. Users test against this store, so it
// must behave like the others; TestConformance checks that. Nothing is stored, so each structure may change.
//
// The progress of a group in a partition is a ledger: its cursor and its open (unfinished) events. Package delivery
// changes it, and has the rules of fetching and settling. Each partition and each progress has a lock, and a call takes
// several of a kind by ascending partition. The stream's trimMu comes before them.

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/storekit"
)

// Options configures a [Store].
type Options struct {
	// Clock replaces the clock in the conformance suite. In your own tests, use testing/synctest instead. Default:
	// the system clock.
	Clock storekit.Clock
}

// Store keeps events in memory. Pass it to [rheo.New].
type Store struct{ backend }

// backend has the methods that only Rheo calls. Because Store embeds it as an interface, they are not in its documentation.
type backend interface {
	rheo.Store
	rheo.Reorderer
	storeparts.DocumentKeeper
	store.HeartbeatKeeper
	rheo.LastDeadLetterReader
	store.LimitKeeper
	store.KeptCounter
	rheo.Scheduler
	store.Notifier
}

// New returns an empty store.
func New(options *Options) *Store {
	var o Options
	if options != nil {
		o = *options
	}
	m := &memStore{clock: cmp.Or(o.Clock, storekit.SystemClock())}
	m.heartbeats.records = make(map[int64]store.Heartbeat)
	m.Engine = delivery.New(m.findDelivery)
	m.EditDocument = m.editDocument
	return &Store{m}
}

// memStore implements [rheo.Store]. Each partition of a stream and each partition of a group has its own lock.
type memStore struct {
	storeparts.Documents
	*delivery.Engine
	clock   storekit.Clock
	streams sync.Map // name → *stream

	heartbeats heartbeats
}

// Capabilities implements [rheo.Store].
func (m *memStore) Capabilities() store.Capabilities {
	return store.Capabilities{
		Guarantees: store.Guarantees{AtomicAppend: true},
		Mechanisms: []string{"notifications"},

		RecordsChanges: true,
		WakesHeld:      true,
		StopsHandlers:  true,
		KeepsProgress:  true,
		KeepsOpen:      true,
		MarksErased:    true,
	}
}

// Notify implements [store.Notifier].
func (m *memStore) Notify(name string) (hints <-chan struct{}, stop func()) {
	s, ok := m.streams.Load(name)
	if !ok {
		return nil, func() {}
	}
	return s.(*stream).watchers.Watch()
}

// now returns the time as stores keep it.
func (m *memStore) now() time.Time { return m.clock.Now().UTC().Truncate(time.Microsecond) }

// findStream returns a stream, or the error of ctx if that has ended.
func (m *memStore) findStream(ctx context.Context, name string) (*stream, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	found, ok := m.streams.Load(name)
	if !ok {
		return nil, storekit.ErrNoStream
	}
	return found.(*stream), nil
}

// findSameStream returns an error if the stream has another ID than the request relies on.
func (m *memStore) findSameStream(ctx context.Context, name, id string) (*stream, error) {
	s, err := m.findStream(ctx, name)
	if err != nil {
		return nil, err
	}
	return s, storekit.CheckStreamID(id, s.identity)
}
