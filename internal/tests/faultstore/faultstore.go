// Package faultstore wraps a [rheo.Store] for tests. It records every call, and injects faults into the calls that a
// test chooses.
//
//	faults := faultstore.New(memstore.New(nil))
//	faults.Inject(faultstore.Times(2, faultstore.LoseReply(err)), faultstore.Settle)
package faultstore

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Op is the name under which observers see a [rheo.Store] method.
type Op string

// The operations that can fail. Capabilities and Notify always succeed.
const (
	EnsureStream Op = "store.ensure_stream"
	Streams      Op = "store.streams"
	Append       Op = "store.append"
	Read         Op = "store.read"
	Query        Op = "store.query"
	EnsureGroup  Op = "store.ensure_group"
	Groups       Op = "store.groups"
	Fetch        Op = "store.fetch"
	Renew        Op = "store.renew"
	Settle       Op = "store.settle"
	Pending      Op = "store.pending"
	Repair       Op = "store.repair"
	Seek         Op = "store.seek"
	DeadLetters  Op = "store.dead_letters"
	DeleteStream Op = "store.delete_stream"
	Trim         Op = "store.trim"
	Erase        Op = "store.erase"
	PauseGroup   Op = "store.pause_group"
	DeleteGroup  Op = "store.delete_group"
	KeepAlive    Op = "store.keep_alive"
)

// Call is a store call and its result.
type Call struct {
	Op     Op
	Number int       // counted per operation, from 1
	At     time.Time // start time
	Took   time.Duration
	Err    error

	Max         int                // Fetch: the number of events requested
	Alone       bool               // Fetch: whether it asked for a suspected poison message
	Deliveries  []*rheo.Delivery   // Fetch: the result
	Settlements []store.Settlement // Settle only
	Leases      []store.Lease      // Renew only
	Results     []error            // one for each settlement or lease
}

// Store records its calls and can make them fail. Create one with [New]. It is safe for concurrent use.
type Store struct {
	inner rheo.Store

	mu     sync.Mutex
	faults []*injected
	counts map[Op]int
	calls  []*Call
}

type injected struct {
	fault Fault
	ops   []Op // all if empty
}

var (
	_ rheo.Store     = (*Store)(nil)
	_ store.Notifier = (*Store)(nil)
)

// New wraps a store, initially without any faults.
func New(inner rheo.Store) *Store {
	return &Store{inner: inner, counts: make(map[Op]int)}
}

// Inject applies the fault to calls of the given operations, or to all calls if you name none, until remove is called.
// A call passes through several faults in the order in which they were injected.
func (s *Store) Inject(fault Fault, ops ...Op) (remove func()) {
	i := &injected{fault: fault, ops: ops}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = append(s.faults, i)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.faults = slices.DeleteFunc(s.faults, func(other *injected) bool { return other == i })
	}
}

// Calls returns the operation's completed calls, in the order in which they returned.
func (s *Store) Calls(op Op) []Call {
	s.mu.Lock()
	defer s.mu.Unlock()
	var calls []Call
	for _, c := range s.calls {
		if c.Op == op {
			calls = append(calls, *c)
		}
	}
	return calls
}

// Count returns the number of calls of the operation, including those still in progress.
func (s *Store) Count(op Op) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts[op]
}

// Forget discards the recorded calls, but keeps the counts.
func (s *Store) Forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls = nil
}

func (s *Store) callWithFaults(ctx context.Context, c *Call, call Next) error {
	s.mu.Lock()
	s.counts[c.Op]++
	c.Number = s.counts[c.Op]
	c.At = time.Now()
	next := call
	for _, i := range slices.Backward(s.faults) {
		if len(i.ops) == 0 || slices.Contains(i.ops, c.Op) {
			fault := i.fault
			inner := next
			next = func(ctx context.Context, c *Call) error { return fault(ctx, c, inner) }
		}
	}
	s.mu.Unlock()
	recorded := *c // copy the request now, because a fault may modify it
	c.Err = next(ctx, c)
	recorded.Deliveries = slices.Clone(c.Deliveries)
	recorded.Results = slices.Clone(c.Results)
	recorded.Err = c.Err
	recorded.Took = time.Since(c.At)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls = append(s.calls, &recorded)
	return c.Err
}

// Capabilities implements [rheo.Store].
func (s *Store) Capabilities() store.Capabilities { return s.inner.Capabilities() }

// Notify implements [store.Notifier]. It sends no notifications if the inner store doesn't support them.
func (s *Store) Notify(stream string) (hints <-chan struct{}, stop func()) {
	if n, ok := s.inner.(store.Notifier); ok {
		return n.Notify(stream)
	}
	return nil, func() {}
}
