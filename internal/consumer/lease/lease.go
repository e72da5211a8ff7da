package lease

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// Workers, timers and the renewer compete for a lease by calling BeginWork, DecideOutcome, GiveBack and TakeAway. Each
// call takes one step of the state machine in state.go under the lease's lock, and returns false if another goroutine
// got there first (TestLeaseStates). Only a goroutine that gets true from one of the last three may submit a
// settlement, so each lease is settled once. To settle it again, use Duplicate.

// Lease is one event in this process, from fetch to settlement. Its methods are safe for concurrent use.
type Lease struct {
	// These fields are set by the fetch and never change.
	Token      store.Lease   // identifies the lease to the store
	Event      observe.Event // describes the event in logs and to observers
	Key        string
	Size       int    // of the event, in bytes
	StoredText string // last error and saved progress; see storedText
	// Delivery is the handler's *rheo.Delivery, which the handler may modify. Naming the type would be an import cycle.
	Delivery any

	// Permit is set when the limiter admits the event, before any handler can get it. It is nil without limits.
	Permit *Permit
	// IsBeforeCut is set by then too, if the events behind this one were released to wait until it is settled.
	IsBeforeCut bool

	// These are also set before the lease is shared with other goroutines.
	owner   Owner
	fetched time.Time
	batchLink

	// AfterAbandon arranges to call f if the consumer stops waiting for the event's handler, like context.AfterFunc. The
	// worker sets it before it calls the handler, so it is nil for a receiver.
	AfterAbandon func(f func()) (stop func() bool)
	// Worker is set along with it.
	Worker Worker

	marked leaseContext // used only by the worker that calls MarkContext

	isProbe         atomic.Bool // see SetProbe
	isIsolationOver atomic.Bool // see EndIsolation
	isAwaited       atomic.Bool // see Manager.AwaitSettlement
	isEarly         atomic.Bool // see SetEarly
	isIgnored       atomic.Bool // see Ignore
	isDuplicate     bool        // see Duplicate; never changes

	policy     policyLimits
	routedType atomic.Pointer[string] // see SetRoutedType

	state atomicEnum[state]
	tx    atomicEnum[txProgress]  // progress of rheo.AckTx
	inbox atomicEnum[inboxResult] // what rheo.AckTx found in the deduplication inbox

	OpenTx dbpool.TxRecord // the transaction that Rheo has begun for the handler

	mu       sync.Mutex // guards the following fields, and writes to state, tx and inbox
	begun    time.Time  // when a handler or a caller of Receive got the event
	queueing queueing
	contexts contexts

	isRenewalBehind atomic.Bool // the last renewal failed
}

// Worker is the goroutine that calls an event's handler.
type Worker interface {
	// ReleasePermit lets a pool start its next job before the handler has returned.
	ReleasePermit()
	// ExtendTimeout keeps the HandlerTimeout of the lease's call from expiring within the given time.
	ExtendTimeout(l *Lease, timeout time.Duration)
}

// Permit lets an event's handler start while the group has limits.
type Permit struct {
	Ends time.Time // the handler must start by then
	// BatchEnds is when the event stops waiting for a batch to fill up, so that it can still start before Ends.
	BatchEnds time.Time
}

// SetProbe marks the event as slow or failing, which leaves it to the circuit breaker to decide when it starts.
func (l *Lease) SetProbe(isProbe bool) { l.isProbe.Store(isProbe) }

// IsProbe returns the value set by SetProbe.
func (l *Lease) IsProbe() bool { return l.isProbe.Load() }

// Ignore records that the event has reached rheo.Ignore, whose result is nil like that of a success.
func (l *Lease) Ignore() { l.isIgnored.Store(true) }

// IsIgnored reports whether Ignore has been called.
func (l *Lease) IsIgnored() bool { return l.isIgnored.Load() }

// SetRoutedType records that the event has reached the handler for a type. It takes a pointer so that it doesn't allocate.
func (l *Lease) SetRoutedType(name *string) { l.routedType.Store(name) }

// RoutedType returns the name set by SetRoutedType, or else [observe.OtherType].
func (l *Lease) RoutedType() string {
	if name := l.routedType.Load(); name != nil {
		return *name
	}
	return observe.OtherType
}

// EndIsolation records that this suspect is no longer running alone. The next renewal tells the store.
func (l *Lease) EndIsolation() { l.isIsolationOver.Store(true) }

// currentToken returns Token, with Alone cleared if the isolation has ended.
func (l *Lease) currentToken() store.Lease {
	token := l.Token
	token.Alone = token.Alone && !l.isIsolationOver.Load()
	return token
}

// Owner returns the consumer or receiver that fetched the lease.
func (l *Lease) Owner() Owner { return l.owner }

// Place returns the event's partition and sequence.
func (l *Lease) Place() store.Place {
	return store.Place{Partition: l.Event.Partition, Sequence: l.Event.Sequence}
}

// TimeSinceFetch returns how long the process has owned the lease.
func (l *Lease) TimeSinceFetch() time.Duration { return time.Since(l.fetched) }

// BeginWork records that a handler or caller is getting the event. Cancel, which may be nil, cancels the handler's
// context. If BeginWork returns false, the event must not be handled.
func (l *Lease) BeginWork(cancel context.CancelCauseFunc) (ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.advance(begin) {
		return false
	}
	l.contexts.begin(cancel)
	l.begun = time.Now()
	return true
}

// HasBegun reports whether the event was passed to a handler or caller.
func (l *Lease) HasBegun() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.begun.IsZero()
}

// TimeSinceBegin returns the time since BeginWork, or 0 if work hasn't started.
func (l *Lease) TimeSinceBegin() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.begun.IsZero() {
		return 0
	}
	return time.Since(l.begun)
}

// DecideOutcome claims the right to settle the lease with a handler's or caller's result. It returns false if the lease
// was already lost or given back.
func (l *Lease) DecideOutcome() (ok bool) {
	if l.IsAckedTx() { // the event is already finished, so wake its waiters without waiting for the settler
		l.owner.Committed(l)
	}
	return l.take(decide)
}

// GiveBack claims the right to release an unstarted lease, and prevents this event and those ordered after it from
// starting. It returns false if the lease is no longer queued.
func (l *Lease) GiveBack() (ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.IsQueued() {
		return false
	}
	// Block first, so that a goroutine that sees the new state also sees that later events are blocked.
	l.BlockLater()
	return l.advance(giveBack)
}

// TakeAway cancels the event's contexts and ensures that its handler's result is ignored. It returns false if the
// outcome was already decided.
func (l *Lease) TakeAway(cause error) (ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.advance(decide) {
		return false
	}
	l.contexts.end(cause)
	return true
}

// Duplicate returns a copy with which a caller can settle an event whose lease was already settled or lost. The store
// decides whether the settlement counts.
func (l *Lease) Duplicate() *Lease {
	second := &Lease{owner: l.owner, Token: l.Token, Event: l.Event, StoredText: l.StoredText, isDuplicate: true}
	second.state.store(decided)
	return second
}

// IsDuplicate reports whether the lease came from [Lease.Duplicate], in which case it has no key.
func (l *Lease) IsDuplicate() bool { return l.isDuplicate }
