// Package lease tracks the leases of one consumer or receiver from fetch to settlement. A lease is the right to handle
// one event for a limited time. Settling it tells the store the outcome: acknowledge, retry, release or reject.
//
// A [Manager] has two parts: the renewer extends leases (renew.go), and the settler settles them in batches
// (settle.go). Its [Owner] fetches and runs the handlers, calling Add after a fetch and Submit with each outcome.
//
// A caller is code that got an event from Receive, and takes the role of a handler. A suspect is a possible poison
// message, which its process handles alone (Token.Alone). An event is deferred ("held" in the store) if the circuit
// breaker chose its delay, and given up if an operator asked to dead-letter it while in flight.
//
// Every lease passed to Add must eventually reach removeLeases, or it is renewed forever and counts against
// MaxInFlight.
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

// Monitor chooses the timeouts for one store operation, such as Renew, and tracks its failures.
type Monitor interface {
	// WithTimeout returns the context for one call. Call end when the store has answered.
	WithTimeout(ctx context.Context, most time.Duration) (timed context.Context, end func())
	// Record notes the result of a call, and returns the number of consecutive failures.
	Record(ctx context.Context, err error) (failures int)
}

// Owner is the consumer or receiver that fetched the leases. Any goroutine may call it.
type Owner interface {
	// SettleDelay returns how long the settler waits after a call, to collect a larger batch.
	SettleDelay(last SettledBatch) time.Duration
	// BeforeSettle may change the decisions before they are sent.
	BeforeSettle(ctx context.Context, batch []Settlement)
	// Settled reports a settlement that the store accepted, unless a transaction acknowledged it (settle_tx.go).
	Settled(ctx context.Context, s *Settlement)
	// Committed reports an event that a transaction has acknowledged.
	Committed(l *Lease)
	// Lost reports leases that the store no longer recognizes.
	Lost(ctx context.Context, leases []*Lease)
	// Removed reports leases that have ended for any reason. EndsBatch is true if one was the last of an ordered
	// [Batch].
	Removed(leases []*Lease, endsBatch bool)
	// HasBreaker reports whether the owner has a circuit breaker. Without one, deferred events get no special
	// treatment.
	HasBreaker() bool
}

// Config configures a [Manager].
type Config struct {
	Store     Store
	Finisher  store.TxFinisher // nil unless the store needs a call after AckTx
	Group     store.GroupName
	MaxLeases int
	Duration  time.Duration // of a lease; see [Manager.LeaseTime]

	Owner             Owner
	Settles, Renewals Monitor
	Pace              *timing.Pace     // tracks contention with other processes
	CallTime          *timing.CallTime // tracks the store's latency
	Room              chan<- struct{}  // signalled when the owner may fetch more
	Stopping          <-chan struct{}  // closed when the owner stops fetching
}

// Manager owns a set of leases and the goroutines that renew and settle them. It is safe for concurrent use.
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

// Start starts the goroutines. The returned function waits up to grace for all settlements, and returns how many leases
// were left to expire.
func (m *Manager) Start(ctx context.Context) (end func(grace time.Duration) int64) {
	settling, stopSettling := context.WithCancel(ctx)
	renewing, stopRenewing := context.WithCancel(ctx)
	m.renewer.noteRenewal(time.Now(), m.config.Duration)
	var settler, renewer sync.WaitGroup
	settler.Go(func() { m.settler.settleWaiting(settling) })
	renewer.Go(func() { m.renewer.renewRegularly(renewing) })
	return func(grace time.Duration) int64 {
		deadline := time.AfterFunc(grace, stopSettling)
		defer deadline.Stop()
		close(m.settler.stop)
		settler.Wait()
		stopRenewing() // any earlier, and a lease could expire while waiting to be settled
		renewer.Wait()
		stopSettling()
		return m.settler.unsettled.Load()
	}
}

var errTaken = fmt.Errorf("%w: the store has delivered the event again", errkind.ErrStaleLease)

// Add adds fetched leases, and drops any older lease on the same event as lost. It also drops ended, the remains of an
// ordered partition's previous batch, because the store leases only one such batch at a time.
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

// Submit queues settlements in order. They may be split across several store calls.
func (m *Manager) Submit(batch ...Settlement) { m.settler.submitBatch(batch...) }

// ReleaseUnstarted releases the given leases, except those whose handlers have started.
func (m *Manager) ReleaseUnstarted(leases []*Lease) {
	var batch []Settlement
	for _, l := range leases {
		if l.GiveBack() {
			batch = append(batch, Settlement{Lease: l, Decision: m.chooseRelease(l)})
		}
	}
	m.Submit(batch...)
}

// chooseRelease returns how to release an unstarted event. An event that the circuit breaker deferred stays marked as
// deferred. Otherwise another process would treat its next failure as an isolated one, and the end of the outage
// wouldn't cut its backoff short (TestStopKeepsEventsDeferred).
func (m *Manager) chooseRelease(l *Lease) Decision {
	if l.Token.WasHeld && m.config.Owner.HasBreaker() {
		return Decision{Outcome: store.Release, Delay: time.Second, IsDeferred: true} // the mark requires a delay
	}
	return Decision{Outcome: store.Release}
}

// ReleaseLater releases an unstarted event, to be redelivered after delay.
func (m *Manager) ReleaseLater(l *Lease, delay time.Duration) {
	if l.GiveBack() {
		m.Submit(Settlement{Lease: l, Decision: Decision{Outcome: store.Release, Delay: delay}})
	}
}

// CheckDelay makes the settler ask for [Owner.SettleDelay] again.
func (m *Manager) CheckDelay() { timing.TrySend(m.settler.wake) }

// Renew renews one lease immediately.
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

// FindUnrenewed returns the partitions with a lease whose last renewal failed.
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
		if !l.take(remove) { // a lease that is lost and then settled gets here twice, but must count once
			continue
		}
		if wasLast := l.batch.removeOne(); wasLast {
			endsBatch = true
		}
	}
	m.config.Owner.Removed(leases, endsBatch)
}

// dropLost removes leases that this process no longer owns, and cancels their handlers' contexts with the causes in
// errs. It returns how many had no outcome yet.
func (m *Manager) dropLost(ctx context.Context, lost []*Lease, errs []error) int {
	var undecided []*Lease
	for i, l := range lost {
		l.BlockLater()
		if l.TakeAway(errs[i]) {
			undecided = append(undecided, l)
		}
	}
	m.removeLeases(lost)
	m.config.Owner.Lost(ctx, undecided)
	return len(undecided)
}
