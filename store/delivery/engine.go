package delivery

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file has what all calls share: the Engine that a store embeds, and for each consumer group a Group. A Group has
// the store's Storage, which reads and writes the ledgers, and the process's caches (memory). Each call looks up the
// group with withGroup, and then works as fetch.go, settle.go or repair.go describes.
//
// Stores of other modules use the exported names, so add to them and change none. Other processes change the same ledgers, so
// correctness must not depend on a new field of memory: it may be stale or lost.

// Finder looks up one of a store's groups. It may use a cache unless fresh is true.
type Finder func(ctx context.Context, stream, name string, fresh bool) (*Group, error)

// Engine implements the Fetch, Renew, Settle, Repair, Seek and Pending methods of [rheo.Store]. Embed it in your
// store. It is safe for concurrent use.
type Engine struct {
	find     Finder
	eviction evictionQueue // limits how many ledgers all groups cache together
}

// New returns an engine for the groups that find returns.
func New(find Finder) *Engine { return &Engine{find: find} }

// withGroup calls use with a group. If the cached group was deleted, the name may mean another one by now.
func withGroup[T any](ctx context.Context, e *Engine, stream, name string, use func(*Group) (T, error)) (result T, err error) {
	g, err := e.find(ctx, stream, name, false)
	if err != nil {
		return result, err
	}
	start := g.beginCall()
	result, err = use(g)
	// After ErrAmbiguous, a part of the call may be stored. A second try would hide that from the caller.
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

// changeGroup is withGroup for a call without a result.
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
	// LateKeys saves a round trip for each fetch of a group with [rheo.OrderingKey] or MaxPerKey. Without it, a fetch first reads the keys
	// of the new events, and then leases those whose key is free. With it, the fetch leases them at once, learns their keys "late", when it reads
	// the events, and releases those whose key is busy. The order of events is the same. Set it if your database is across a network.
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
	locker  Locker  // storage, if it can lock ledgers; otherwise nil
	swapper Swapper // storage, if it can compare-and-swap them; otherwise nil
}

// memory has what a process remembers of a group.
type memory struct {
	// These never change.
	options       Options
	eviction      *evictionQueue // of the engine
	allPartitions []int          // 0, 1, 2, …
	partitions    []partition

	// Each part is safe for concurrent use. Add a field to the part whose file changes it.
	configCache
	logicalClock
	fetchHistory
	peers
	contention
}

// partition has what a process remembers of a group in one partition.
type partition struct {
	ledgerCache
	partitionKeys
	rows     waiting.Memory // of the events that wait outside the ledger
	end      logEnd
	versions knownVersions
}

// NewGroup returns a group that uses the storage.
func (e *Engine) NewGroup(s Storage, o Options) *Group {
	if o.Clock == nil {
		o.Clock = storekit.SystemClock()
	}
	m := &memory{options: o, eviction: &e.eviction, allPartitions: make([]int, o.Partitions), partitions: make([]partition, o.Partitions)}
	m.tag = newTag()
	for p := range m.partitions {
		m.allPartitions[p] = p
		m.partitions[p].swapLock = storekit.NewMutex()
	}
	m.config.Store(new(config))
	_, _ = m.useConfig(o.Config) // the first step that reads the configuration returns the error
	return (&Group{memory: m}).With(s)
}

// With returns the same group on another storage, for example in a transaction.
func (g *Group) With(s Storage) *Group {
	other := &Group{memory: g.memory, storage: s}
	other.locker, _ = s.(Locker)
	other.swapper, _ = s.(Swapper)
	return other
}

// checkPartitions returns an error if the stream lacks one of the partitions, which are ascending. Then the caller means an earlier stream
// with the same name.
func (m *memory) checkPartitions(partitions []int) error {
	if n := len(partitions); n > 0 && partitions[n-1] >= len(m.partitions) {
		return storekit.ErrNoStream
	}
	return nil
}
