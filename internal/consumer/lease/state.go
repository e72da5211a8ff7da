package lease

import "sync/atomic"

// Several goroutines can race to decide an event's outcome: its handler returns, the renewer finds the lease lost, a
// timer fires, or the consumer stops. Exactly one must win, so each lease is a state machine, and any step that isn't
// in the table below fails.
//
// For example, if a handler hangs, TakeAway moves its lease from working to decided. When the handler finally returns,
// there is no "decide" step from that state, so DecideOutcome returns false and the result is ignored.

type state int32

const (
	queued  state = iota // not yet passed to a handler or a caller of Receive
	working              // a handler or caller has the event
	decided              // the outcome is known, or the lease was lost

	// Only acknowledgements and rejections pass through these two states. A retry or release stays decided.
	finishing // submitted to the settler
	confirmed // accepted by the store

	// In these three states, the lease has been removed. The difference matters to later events in an ordered batch
	// (order.go).
	finished    // the store finished the event
	unconfirmed // acknowledged or rejected, but the store never confirmed it
	returned    // retried, released, lost or left to expire

	states // number of states
)

// step is something that happens to a lease.
type step int

const (
	begin        step = iota // a handler or caller gets the event
	giveBack                 // the event is released before it starts
	decide                   // the handler returns, or TakeAway cancels it
	submitFinish             // the settler gets an acknowledgement or a rejection
	confirm                  // the store finishes the event
	remove                   // the manager forgets the lease

	steps // number of steps
)

// transition is a table entry. The zero value is an invalid step.
type transition struct {
	next       state
	isPossible bool
}

func to(next state) transition { return transition{next: next, isPossible: true} }

// transitions gives the next state for each state and step. No step may undo a decision or a removal
// (TestTransitionsMoveForward).
//
// A retry or release can be confirmed, too, if the handler committed an AckTx and then returned an error.
var transitions = [states][steps]transition{
	queued:    {begin: to(working), giveBack: to(decided), decide: to(decided), remove: to(returned)},
	working:   {decide: to(decided), remove: to(returned)},
	decided:   {submitFinish: to(finishing), confirm: to(confirmed), remove: to(returned)},
	finishing: {confirm: to(confirmed), remove: to(unconfirmed)},
	confirmed: {remove: to(finished)},
	returned:  {submitFinish: to(unconfirmed)}, // the lease was lost just after its handler returned
}

// advance takes a step, and reports whether it was valid. It requires l.mu.
func (l *Lease) advance(s step) (ok bool) {
	t := transitions[l.state.load()][s]
	if t.isPossible {
		l.state.store(t.next)
	}
	return t.isPossible
}

// take is like advance, but acquires the lock.
func (l *Lease) take(s step) (ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.advance(s)
}

// IsQueued reports whether the event is still waiting for a handler.
func (l *Lease) IsQueued() bool { return l.state.load() == queued }

// IsDecided reports whether it is too late for a handler's result to count.
func (l *Lease) IsDecided() bool {
	s := l.state.load()
	return s != queued && s != working
}

// wasToFinish reports whether an acknowledgement or rejection was submitted, even if the store hasn't accepted it.
func (l *Lease) wasToFinish() bool {
	s := l.state.load()
	return s == finishing || s == confirmed || s == finished || s == unconfirmed
}

// IsFinished reports whether the store has confirmed that the event is finished.
func (l *Lease) IsFinished() bool {
	s := l.state.load()
	return s == confirmed || s == finished
}

type atomicEnum[T ~int32] struct{ value atomic.Int32 }

func (a *atomicEnum[T]) load() T       { return T(a.value.Load()) }
func (a *atomicEnum[T]) store(value T) { a.value.Store(int32(value)) }
