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

// A Lease is one event in this process, from its fetch to its settlement, in which the store gets its outcome. This file has its fields, and the
// calls by which workers, timers and the goroutine that renews leases compete for it: BeginWork, DecideOutcome, GiveBack and TakeAway. Each takes one
// step of the state machine in state.go, and returns false if another goroutine was first. Only the goroutine that gets true from one of the last
// three may submit a settlement, so each lease is settled once. A second settlement needs a Duplicate.
//
// Each of the four holds the lock while it takes its step, and TestLeaseStates lists the states in which it succeeds.

// Lease is a lease that this process owns. Its methods are safe for concurrent use, and state.go has its life cycle.
type Lease struct {
	// The fetch sets these fields, and they never change.
	Token      store.Lease   // what the store knows the lease by
	Event      observe.Event // what logs and observers say of the event
	Key        string
	Size       int    // of the event, in bytes
	StoredText string // the last error and the handler's saved progress, as the store has returned them; see storedText
	// Delivery is the *rheo.Delivery for the handler, which may change it. This package cannot name the type, because package rheo imports it.
	Delivery any

	// Permit is nil unless the limiter has checked the event against the group's shared limits. It is set before a handler can get the lease.
	Permit *Permit

	// These are set before other goroutines get the lease, too.
	owner   Owner
	fetched time.Time
	batchLink

	marked leaseContext // only for the worker that calls MarkContext

	isProbe         atomic.Bool // see SetProbe
	isIsolationOver atomic.Bool // see EndIsolation
	isDuplicate     bool        // see Duplicate; never changes

	state atomicEnum[state]
	tx    atomicEnum[txProgress]  // how far AckTx, which acknowledges inside a transaction, has come
	inbox atomicEnum[inboxResult] // what AckTx has found in an inbox, a table that detects repeated events

	openTx  atomic.Pointer[dbpool.OpenTx]
	mistake atomic.Pointer[error]

	mu       sync.Mutex // guards the next fields, and each change of state, tx and inbox
	begun    time.Time  // when a handler or caller got the event
	queueing queueing
	contexts contexts

	isRenewalBehind atomic.Bool // its last renewal has failed
}

// Permit lets a handler begin with an event while the group has limits.
type Permit struct {
	Ends time.Time // the handler must begin by then
	// BatchEnds is when the event stops waiting for a batch handler's batch to fill up, so that it begins before the permit ends.
	BatchEnds time.Time
}

// SetProbe notes whether events like this one are slow or keep failing, so that the circuit breaker says when it begins.
func (l *Lease) SetProbe(isProbe bool) { l.isProbe.Store(isProbe) }

// IsProbe returns what SetProbe has noted.
func (l *Lease) IsProbe() bool { return l.isProbe.Load() }

// EndIsolation notes that the process handles other events beside this suspect. The next renewal tells the store.
func (l *Lease) EndIsolation() { l.isIsolationOver.Store(true) }

// currentToken returns the lease as the store should know it.
func (l *Lease) currentToken() store.Lease {
	token := l.Token
	token.Alone = token.Alone && !l.isIsolationOver.Load()
	return token
}

// Owner returns the consumer or receiver that has fetched the lease.
func (l *Lease) Owner() Owner { return l.owner }

// Place returns the partition and the sequence of the event.
func (l *Lease) Place() store.Place {
	return store.Place{Partition: l.Event.Partition, Sequence: l.Event.Sequence}
}

// TimeSinceFetch returns how long the process has owned the lease.
func (l *Lease) TimeSinceFetch() time.Duration { return time.Since(l.fetched) }

// BeginWork notes that a handler or caller gets the event. Cancel cancels its context; it may be nil. If BeginWork returns false,
// there is nothing left to handle.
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

// HasBegun reports whether a handler or caller has got the event.
func (l *Lease) HasBegun() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.begun.IsZero()
}

// TimeSinceBegin returns how long ago a handler or caller got the event, or 0 if none did.
func (l *Lease) TimeSinceBegin() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.begun.IsZero() {
		return 0
	}
	return time.Since(l.begun)
}

// DecideOutcome notes that a handler or caller has decided how to settle the lease. It returns false if the lease was lost or
// given back before.
func (l *Lease) DecideOutcome() (ok bool) {
	if l.IsAckedTx() { // the transaction has finished the event, so wake the code that waits for it now, before the settlement
		l.owner.Committed(l)
	}
	return l.take(decide)
}

// GiveBack prepares the lease to be released, and makes sure that no handler begins, neither with this event nor with those that must follow it.
// It returns false if a handler has begun.
func (l *Lease) GiveBack() (ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.IsQueued() {
		return false
	}
	l.BlockLater() // first, so that a goroutine that sees the new state also sees that later events are blocked
	return l.advance(giveBack)
}

// TakeAway cancels the contexts of the event, and makes sure that what its handler returns does not count. It returns false if that
// was decided before.
func (l *Lease) TakeAway(cause error) (ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.advance(decide) {
		return false
	}
	l.contexts.end(cause)
	return true
}

// Duplicate returns a lease for a caller that settles an event whose lease was settled or lost before. The store decides whether that counts.
func (l *Lease) Duplicate() *Lease {
	second := &Lease{owner: l.owner, Token: l.Token, Event: l.Event, StoredText: l.StoredText, isDuplicate: true}
	second.state.store(decided)
	return second
}

// IsDuplicate reports whether the lease comes from [Lease.Duplicate]. It then has no key.
func (l *Lease) IsDuplicate() bool { return l.isDuplicate }
