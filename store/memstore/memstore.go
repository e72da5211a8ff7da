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
// Each file implements one part of [rheo.Store] or its optional interfaces. Users test against this store, so it must
// behave like the others, which TestConformance checks. Nothing is persisted, so any data structure may change.
//
// A group's progress in a partition is a ledger, which holds its cursor and its open (unfinished) events. Package
// delivery updates the ledgers, and implements fetching and settling.
//
// Each partition and each progress has its own lock. Take the stream's trimMu before any of them, and take several
// locks of the same kind in ascending partition order.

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

// backend lists the methods that only Rheo calls. Store embeds them as an interface to keep them out of its
// documentation.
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
	m := &memStore{clock: cmp.Or(o.Clock, storeparts.SystemClock())}
	m.heartbeats.records = make(map[int64]store.Heartbeat)
	m.Engine = delivery.New(m.findDelivery)
	m.EditDocument = m.editDocument
	m.Sync = m.SyncFetches
	return &Store{m}
}

// memStore implements [rheo.Store].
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

		RecordsChanges:     true,
		WakesHeld:          true,
		StopsHandlers:      true,
		KeepsProgress:      true,
		IgnoresMaxAttempts: true,
		KeepsOpen:          true,
		MarksErased:        true,
	}
}

// Notify implements [store.Notifier].
func (m *memStore) Notify(name string) (wakeups <-chan struct{}, stop func()) {
	s, ok := m.streams.Load(name)
	if !ok {
		return nil, func() {}
	}
	return s.(*stream).watchers.Watch()
}

func (m *memStore) now() time.Time { return m.clock.Now().UTC().Truncate(time.Microsecond) }

// findStream also checks whether ctx has been cancelled, so that its callers don't have to.
func (m *memStore) findStream(ctx context.Context, name string) (*stream, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	found, ok := m.streams.Load(name)
	if !ok {
		return nil, storeparts.ErrNoStream
	}
	return found.(*stream), nil
}

// findSameStream is like findStream, but fails if the stream has been recreated and no longer has the given ID. An
// empty id matches any stream.
func (m *memStore) findSameStream(ctx context.Context, name, id string) (*stream, error) {
	s, err := m.findStream(ctx, name)
	if err != nil {
		return nil, err
	}
	return s, storeparts.CheckStreamID(id, s.identity)
}
