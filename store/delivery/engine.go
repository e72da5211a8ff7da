package delivery

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file holds the state that all calls share: the Engine that a store embeds, and one Group per consumer group,
// which combines the store's Storage with this process's caches (memory).
//
// Stores in other modules use the exported names, so you may add to them but not change them. Since other processes
// change the same ledgers, anything in memory may be stale or lost, and correctness must never depend on it.

// Finder looks up one of a store's groups. It may use a cache unless fresh is true.
type Finder func(ctx context.Context, stream, name string, fresh bool) (*Group, error)

// Engine implements the Fetch, Renew, Settle, Repair, Seek and Pending methods of [rheo.Store]. Embed it in your
// store. It is safe for concurrent use.
type Engine struct {
	find     Finder
	eviction evictionQueue // limits the cached ledgers across all groups
}

// New returns an engine for the groups that find returns.
func New(find Finder) *Engine { return &Engine{find: find} }

// withGroup looks up a group and calls use. If the cached group has been deleted, it retries once with a fresh lookup,
// because the name may now belong to a new group.
func withGroup[T any](ctx context.Context, e *Engine, stream, name string, use func(*Group) (T, error)) (result T, err error) {
	g, err := e.find(ctx, stream, name, false)
	if err != nil {
		return result, err
	}
	start := g.beginCall()
	result, err = use(g)
	// After ErrAmbiguous, part of the call may have been stored, and retrying would hide that from the caller.
	mayTryAgain := errors.Is(err, rheo.ErrNotFound) && !errors.Is(err, rheo.ErrAmbiguous)
	if !mayTryAgain {
		return result, g.endCall(ctx, start, err)
	}
	g, err = e.find(ctx, stream, name, true)
	if err != nil {
		return result, err
	}
	return use(g)
}

// changeGroup is like withGroup, for calls that return only an error.
func (e *Engine) changeGroup(ctx context.Context, stream, group string, use func(*Group) error) error {
	_, err := withGroup(ctx, e, stream, group, func(g *Group) (struct{}, error) { return struct{}{}, use(g) })
	return err
}

// Options describes a group and its storage.
type Options struct {
	Name       string
	ID         string // as reported in [rheo.GroupInfo]
	Partitions int
	Config     string // the group's configuration: a [storekit.StoredGroup] as JSON
	// LateKeys saves a round trip per fetch for groups with [rheo.OrderingKey] or MaxPerKey. Normally a fetch reads the
	// keys of new events first, and then leases those whose key is free. With LateKeys, it leases the events
	// immediately, learns their keys when it reads them, and releases those whose key is busy. The delivery order is
	// the same either way. Set it if your database is across a network.
	LateKeys bool
	// Appended is the last sequence number that this process appended to each partition, or nil. It saves a fetch
	// from reading the end of the log. Set it only if your [Swapper] checks [Change].Passed, and so rejects a write
	// that assumes more events than the log contains.
	Appended []atomic.Int64
	// Clock measures how long cached ledgers are trusted, and the grace period for expired leases. If your store
	// has a test clock, pass it here. Default: the system clock.
	Clock storekit.Clock
}

// Group holds this process's cached state for a group. Keep it for as long as the group exists.
type Group struct {
	*memory
	storage Storage
	locker  Locker  // nil unless storage can lock ledgers
	swapper Swapper // nil unless storage supports compare-and-swap
}

// memory is everything that this process caches about a group.
type memory struct {
	// Immutable.
	options       Options
	eviction      *evictionQueue // shared by the whole engine
	allPartitions []int          // 0, 1, 2, …
	partitions    []partition

	// Each part is safe for concurrent use. Add a new field to the part whose file uses it.
	configCache
	logicalClock
	fetchHistory
	peers
	contention
}

// partition is what this process caches about one partition of a group.
type partition struct {
	ledgerCache
	partitionKeys
	rows     waiting.Memory
	end      logEnd
	versions knownVersions
}

// NewGroup returns a group that uses the storage.
func (e *Engine) NewGroup(s Storage, o Options) *Group {
	if o.Clock == nil {
		o.Clock = storeparts.SystemClock()
	}
	m := &memory{options: o, eviction: &e.eviction, allPartitions: make([]int, o.Partitions), partitions: make([]partition, o.Partitions)}
	m.tag = newTag()
	for p := range m.partitions {
		m.allPartitions[p] = p
		m.partitions[p].swapLock = storeparts.NewMutex()
	}
	m.config.Store(new(config))
	_, _ = m.useConfig(o.Config) // the first step that reads the configuration will report any error
	return (&Group{memory: m}).With(s)
}

// With returns the same group backed by a different storage, for example a transaction.
func (g *Group) With(s Storage) *Group {
	other := &Group{memory: g.memory, storage: s}
	other.locker, _ = s.(Locker)
	other.swapper, _ = s.(Swapper)
	return other
}

// checkPartitions returns an error if any of the ascending partitions doesn't exist, which means that the caller is
// referring to an earlier stream with the same name.
func (m *memory) checkPartitions(partitions []int) error {
	if n := len(partitions); n > 0 && partitions[n-1] >= len(m.partitions) {
		return storeparts.ErrNoStream
	}
	return nil
}
