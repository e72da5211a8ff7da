package rheo

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// From its fetch until its settlement, several goroutines can decide the fate of an event: its handler returns, the
// renewer learns that the lease is lost, a timer fires, or the consumer stops. Exactly one of them may win. So each
// lease has a small state machine, and each of its methods reports whether the caller was first.
//
// For example, a handler hangs, and takeAway retries its event. When the handler returns at last, decideOutcome is
// false, and its result is ignored.

// heldLease is a lease that this process holds. Its state only moves forward:
//
//	queued ── beginWork ──> working ── decideOutcome, takeAway ──> decided ── remove ──> gone
//	queued ── giveBack, takeAway ──> decided
type heldLease struct {
	key      string
	run      *run
	delivery *Delivery     // the handler may change it
	lease    store.Lease   // the run's own copy
	event    observe.Event // what logs and observers say of the event
	batch    *orderedBatch // nil if order does not matter
	index    int           // of the lease in its batch
	since    time.Time     // when it was fetched
	size     int           // of the event, in bytes

	// storedText has the last error and the progress, as the store has returned them; see joinProgress.
	storedText string
	marked     leaseContext // see markContext
	permit     permit       // while the group has limits

	// isTry is true if the event is held back. If a handler gets it all the same, that is to see whether it works again.
	isTry atomic.Bool
	// isHeldBack is true if the settler gives the event back with the mark of a hold.
	isHeldBack atomic.Bool
	// isInTx is true if AckTx was called. If a transaction commits after that, the event is finished, even if AckTx has returned an error.
	isInTx atomic.Bool
	// ackedTx is true after AckTx has succeeded. If the transaction commits, the store no longer knows the lease.
	ackedTx atomic.Bool
	// isNoted is true after AckTx has noted the event in an inbox. The transaction may have rolled back.
	isNoted atomic.Bool
	// isRepeated is true if an inbox has the event from an earlier delivery. Then it is finished, even if the handler returns an error.
	isRepeated atomic.Bool
	// isAccompanied is true if the process handles other events beside this suspect.
	isAccompanied atomic.Bool
	// isAmbiguous is true after a settlement whose outcome is unknown. If the store has settled the lease, it no longer knows it.
	isAmbiguous atomic.Bool
	// isFinishing is true once the settler has an acknowledgement or a rejection for the lease, and isFinished once the store has it.
	isFinishing, isFinished atomic.Bool

	mu     sync.Mutex
	state  leaseState
	begun  time.Time               // when a handler or caller got the event
	cause  error                   // why its contexts have ended; nil until then
	cancel context.CancelCauseFunc // ends its contexts; nil if there are none
}

type leaseState int

const (
	// queued: no handler has the event yet, and no caller of Receive.
	queued leaseState = iota
	// working: a handler has the event, or a caller of Receive.
	working
	// decided: it is known how to settle the lease, or the lease was lost. What a handler returns later does not count.
	decided
	// gone: the lease was settled or lost, or it is left to expire. It is no longer renewed.
	gone
)

// errSettled ends the contexts of a lease that was settled.
var errSettled = context.Canceled

// beginWork notes that a handler or caller gets the event. Cancel ends its context; it may be nil. If beginWork returns false,
// there is nothing left to handle.
func (l *heldLease) beginWork(cancel context.CancelCauseFunc) (ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state != queued {
		return false
	}
	l.state = working
	l.cancel = cancel
	l.begun = time.Now()
	return true
}

// timeSinceBegin returns how long ago a handler or caller got the event, or 0 if none did.
func (l *heldLease) timeSinceBegin() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.begun.IsZero() {
		return 0
	}
	return time.Since(l.begun)
}

// decideOutcome notes that a handler or caller has decided how to settle the lease. It returns false if the lease was lost or
// given back before.
func (l *heldLease) decideOutcome() (ok bool) {
	if l.ackedTx.Load() { // the transaction has finished the event, so waiters need not wait for the settler
		l.run.client.watches.noteSettled(l.run.group, l)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.moveTo(decided)
}

// giveBack prepares the lease to be released, and makes sure that no handler begins, neither with this event nor with those that must follow it.
// It returns false if a handler has begun.
func (l *heldLease) giveBack() (ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state != queued {
		return false
	}
	l.failBatch()
	return l.moveTo(decided)
}

// beginAckTx notes that a transaction may acknowledge the event. It returns false if it is too late for that. When the
// settler settles the lease, it tells the store about the transaction.
func (l *heldLease) beginAckTx() (ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state >= decided {
		return false
	}
	l.isInTx.Store(true)
	return true
}

// takeAway ends the contexts of the event, and makes sure that what its handler returns does not count. It returns false if that
// was decided before.
func (l *heldLease) takeAway(cause error) (ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.moveTo(decided) {
		return false
	}
	l.endContextsLocked(cause)
	return true
}

// moveTo returns false if the lease is in this state or a later one. The caller holds the lock.
func (l *heldLease) moveTo(state leaseState) (ok bool) {
	if l.state >= state {
		return false
	}
	l.state = state
	return true
}

// isDecided reports whether the settler has the lease, or it is gone.
func (l *heldLease) isDecided() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state >= decided
}

// remove notes that the lease is gone. It returns false if it was before.
func (l *heldLease) remove() (ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.moveTo(gone)
}

// newContext returns a context that ends with the lease.
func (l *heldLease) newContext(parent context.Context) context.Context {
	ctx, cancel := context.WithCancelCause(withLeases(parent, l))
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cause != nil {
		cancel(l.cause)
		return ctx
	}
	if others := l.cancel; others != nil {
		l.cancel = func(cause error) {
			others(cause)
			cancel(cause)
		}
		return ctx
	}
	l.cancel = cancel
	return ctx
}

// endContexts ends the contexts of the event, also those that somebody asks for later.
func (l *heldLease) endContexts(cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endContextsLocked(cause)
}

func (l *heldLease) endContextsLocked(cause error) {
	if l.cause != nil {
		return
	}
	l.cause = cause
	if l.cancel != nil {
		l.cancel(cause)
	}
}

// failBatch blocks the events behind this one, if order matters.
func (l *heldLease) failBatch() { l.batch.failAt(l.event.Sequence) }

// isBlocked reports whether order matters and an event before this one has failed.
func (l *heldLease) isBlocked() bool { return l.batch.isBlocked(l.event.Sequence) }

// place names an event within a stream.
type place struct {
	partition int
	sequence  int64
}

func (l *heldLease) place() place { return place{l.event.Partition, l.event.Sequence} }

// leaseSet has the leases that a run holds. It is safe for concurrent use.
type leaseSet struct {
	limit int
	freed chan<- struct{} // receives a value after leases were removed

	mu     sync.Mutex
	leases map[place]*heldLease
	bytes  int // of their events
}

func newLeaseSet(limit int, freed chan<- struct{}) *leaseSet {
	return &leaseSet{limit: limit, freed: freed, leases: make(map[place]*heldLease)}
}

func (s *leaseSet) len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.leases)
}

// find returns the lease of an event, or nil.
func (s *leaseSet) find(p place) *heldLease {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leases[p]
}

func (s *leaseSet) has(l *heldLease) bool { return s.find(l.place()) == l }

func (s *leaseSet) countBytes() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes
}

// countFree returns how many more leases the limit allows.
func (s *leaseSet) countFree() int { return s.limit - s.len() }

// add returns the leases that the new ones replace. The store delivers an event twice only if the first lease has ended.
func (s *leaseSet) add(leases []*heldLease) (replaced []*heldLease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range leases {
		place := l.place()
		if older := s.leases[place]; older != nil {
			replaced = append(replaced, older)
			s.bytes -= older.size
		}
		s.leases[place] = l
		s.bytes += l.size
	}
	return replaced
}

// remove ignores leases that are not in the set.
func (s *leaseSet) remove(leases []*heldLease) {
	s.mu.Lock()
	for _, l := range leases {
		if place := l.place(); s.leases[place] == l {
			delete(s.leases, place)
			s.bytes -= l.size
		}
	}
	s.mu.Unlock()
	trySend(s.freed)
}

func (s *leaseSet) list() []*heldLease {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]*heldLease, 0, len(s.leases))
	for _, l := range s.leases {
		all = append(all, l)
	}
	return all
}

// removeLeases removes leases that were settled, lost or left to expire. After the last of an ordered batch, the store may have
// the next events of its partition.
func (r *run) removeLeases(leases []*heldLease) {
	r.leases.remove(leases)
	r.client.watches.noteSettled(r.group, leases...)
	for _, l := range leases {
		if isLast := l.remove() && l.batch.removeOne(); isLast || r.keyWaits.Load() {
			trySend(r.wakeups.events)
		}
	}
}

// dropLost removes leases that this process no longer holds, for the reasons in errs. It ends the contexts of their handlers and
// returns how many of them still worked.
func (r *run) dropLost(ctx context.Context, lost []*heldLease, errs []error) int {
	var undecided []*heldLease
	for i, l := range lost {
		l.failBatch()
		if l.takeAway(errs[i]) {
			undecided = append(undecided, l)
		}
	}
	r.removeLeases(lost)
	r.report.leasesLost(ctx, undecided)
	return len(undecided)
}

// errTaken is why a lease ends if the store has delivered its event again.
var errTaken = fmt.Errorf("%w: the store has delivered the event again", ErrStaleLease)
