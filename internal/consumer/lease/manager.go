// Package lease keeps the leases of one consumer or receiver from their fetch to their settlement. A lease is the right to handle one event for a
// limited time. To settle it is to tell the store the outcome: acknowledge, retry, release or reject.
//
// A [Manager] has two parts: the renewer extends the leases (renew.go), and the settler settles them in batches (settle.go). It does not fetch,
// and calls no handler. Its [Owner] does that: it calls Add after a fetch, and Submit when it has an outcome. manager.go connects these parts.
//
// A caller is code that has got an event from Receive, in place of a handler. A suspect is a possible poison message,
// which its process handles alone (Token.Alone). An event is deferred if the circuit breaker has chosen its delay; the
// store calls that held. It is given up if an operator has asked to make it a dead letter while it is in flight.
//
// Every lease that Add gets must reach removeLeases in the end. Otherwise it is renewed forever, and counts against MaxInFlight.
package lease

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// Store is the part of rheo.Store that a [Manager] calls.
type Store interface {
	Renew(ctx context.Context, r store.RenewRequest) ([]error, error)
	Settle(ctx context.Context, r store.SettleRequest) ([]error, error)
}

// Monitor chooses the timeouts of one operation of the store, such as Renew, and tracks its failures.
type Monitor interface {
	// WithTimeout returns the context for one call. Call end when the store has answered.
	WithTimeout(ctx context.Context, most time.Duration) (timed context.Context, end func())
	// Record notes the result of a call, and returns how many have failed in a row.
	Record(ctx context.Context, err error) (failures int)
}

// Owner is the consumer or receiver that has fetched the leases. Any goroutine may call it.
type Owner interface {
	// SettleDelay returns how long the settler waits after a call, to collect a larger batch.
	SettleDelay(last SettledBatch) time.Duration
	// BeforeSettle may change the decisions that the store is about to get.
	BeforeSettle(ctx context.Context, batch []Settlement)
	// Settled reports a settlement that the store has accepted. It leaves out those that settle_tx.go takes.
	Settled(ctx context.Context, s *Settlement)
	// Committed reports an event that a transaction has acknowledged.
	Committed(l *Lease)
	// Lost reports leases that the store no longer knows.
	Lost(ctx context.Context, leases []*Lease)
	// Removed reports leases that are gone for any reason. EndsBatch is true if one was the last of an ordered batch: the events of one fetch
	// that must be handled in order.
	Removed(leases []*Lease, endsBatch bool)
	// HasBreaker reports whether the owner has a circuit breaker. Without one, it handles deferred events like any others.
	HasBreaker() bool
}

// Config configures a [Manager].
type Config struct {
	Store     Store
	Finisher  store.TxFinisher // nil unless the store needs a call to finish events that transactions have acknowledged
	Group     store.GroupName
	MaxLeases int
	Duration  time.Duration // of a lease; see [Manager.LeaseTime]

	Owner             Owner
	Settles, Renewals Monitor
	Pace              *timing.Pace     // knows whether other processes compete for the store
	CallTime          *timing.CallTime // knows how slow the store is
	Room              chan<- struct{}  // receives a value when the owner may fetch more
	Stopping          <-chan struct{}  // closed when the owner fetches no more
}

// Manager has a set of leases, and the goroutines that renew and settle them. It is safe for concurrent use.
type Manager struct {
	*set
	config  Config
	settler settler
	renewer renewer
}

// NewManager returns a manager without leases.
func NewManager(c *Config) *Manager {
	m := &Manager{set: newSet(c.MaxLeases, c.Room), config: *c}
	m.settler = settler{
		Config: &m.config, leases: m, retrier: retrier{failed: make(map[int][]Settlement)},
		wake: make(chan struct{}, 1), stop: make(chan struct{}),
	}
	m.renewer = renewer{Config: &m.config, leases: m, now: make(chan struct{}, 1)}
	return m
}

// Start starts the goroutines. The function end waits until everything is settled, or for the grace period. It returns how many leases
// were left to expire.
func (m *Manager) Start(ctx context.Context) (end func(grace time.Duration) int64) {
	settling, stopSettling := context.WithCancel(ctx)
	renewing, stopRenewing := context.WithCancel(ctx)
	var settler, renewer sync.WaitGroup
	settler.Go(func() { m.settler.settleWaiting(settling) })
	renewer.Go(func() { m.renewer.renewRegularly(renewing) })
	return func(grace time.Duration) int64 {
		deadline := time.AfterFunc(grace, stopSettling)
		defer deadline.Stop()
		close(m.settler.stop)
		settler.Wait()
		stopRenewing() // only now, or a lease could expire while it waits to be settled
		renewer.Wait()
		stopSettling()
		return m.settler.unsettled.Load()
	}
}

// errTaken is why a lease ends if the store has delivered its event again.
var errTaken = fmt.Errorf("%w: the store has delivered the event again", errkind.ErrStaleLease)

// Add adds fetched leases. An older lease of the same event is lost. So are those in ended: the rest of an ordered partition's previous batch, because
// the store leases only one such batch at a time.
func (m *Manager) Add(ctx context.Context, leases, ended []*Lease) {
	now := time.Now()
	for _, l := range leases {
		l.owner = m.config.Owner
		l.fetched = now
	}
	ended = append(ended, m.add(leases)...)
	interrupted := m.dropLost(ctx, ended, slices.Repeat([]error{errTaken}, len(ended)))
	if interrupted > 0 {
		timing.TrySend(m.renewer.now) // other leases may be lost, too
	}
}

// Submit queues settlements in their order. They may reach the store in several calls.
func (m *Manager) Submit(batch ...Settlement) { m.settler.submitBatch(batch...) }

// ReleaseUnstarted gives back those of the leases that no handler has begun to work on.
func (m *Manager) ReleaseUnstarted(leases []*Lease) {
	var batch []Settlement
	for _, l := range leases {
		if l.GiveBack() {
			batch = append(batch, Settlement{Lease: l, Decision: m.chooseRelease(l)})
		}
	}
	m.Submit(batch...)
}

// chooseRelease returns how to give back an event that no handler has got. If the circuit breaker has deferred it, it keeps its mark
// in the store. Otherwise another process would take its next failure for a single one, and the end of the outage would not cut short its backoff
// (TestStopKeepsEventsDeferred).
func (m *Manager) chooseRelease(l *Lease) Decision {
	if l.Token.WasHeld && m.config.Owner.HasBreaker() {
		return Decision{Outcome: store.Release, Delay: time.Second, IsDeferred: true} // only a delay can have the mark
	}
	return Decision{Outcome: store.Release}
}

// ReleaseLater gives back an event that no handler has begun to work on. It comes again after the delay.
func (m *Manager) ReleaseLater(l *Lease, delay time.Duration) {
	if l.GiveBack() {
		m.Submit(Settlement{Lease: l, Decision: Decision{Outcome: store.Release, Delay: delay}})
	}
}

// CheckDelay makes the settler ask for [Owner.SettleDelay] again.
func (m *Manager) CheckDelay() { timing.TrySend(m.settler.wake) }

// Renew renews one lease at once.
func (m *Manager) Renew(ctx context.Context, l *Lease) error {
	return m.renewer.renewLeases(ctx, []*Lease{l})
}

// RenewalError returns the error of the last regular renewal.
func (m *Manager) RenewalError() error {
	if err := m.renewer.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// FindUnrenewed returns the partitions with a lease whose last renewal has failed.
func (m *Manager) FindUnrenewed() map[int]bool {
	partitions := make(map[int]bool)
	for _, l := range m.List() {
		if l.isRenewalBehind.Load() {
			partitions[l.Event.Partition] = true
		}
	}
	return partitions
}

// removeLeases removes leases that were settled, lost or left to expire.
func (m *Manager) removeLeases(leases []*Lease) {
	m.remove(leases)
	endsBatch := false
	for _, l := range leases {
		if !l.take(remove) { // false if it was removed before: a lease that is lost and then settled comes twice, and must count once
			continue
		}
		if wasLast := l.batch.removeOne(); wasLast {
			endsBatch = true
		}
	}
	m.config.Owner.Removed(leases, endsBatch)
}

// dropLost removes leases that this process no longer owns, for the reasons in errs. It cancels the contexts of their handlers and
// returns how many of the leases had no outcome yet.
func (m *Manager) dropLost(ctx context.Context, lost []*Lease, errs []error) int {
	var undecided []*Lease
	for i, l := range lost {
		l.BlockLater() // the later events of its ordered batch must not overtake it
		if l.TakeAway(errs[i]) {
			undecided = append(undecided, l)
		}
	}
	m.removeLeases(lost)
	m.config.Owner.Lost(ctx, undecided)
	return len(undecided)
}
