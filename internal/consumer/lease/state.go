package lease

import "sync/atomic"

// From its fetch until its settlement (the store gets its outcome), several goroutines can decide the fate of an event: its handler returns, the
// renewer learns that the lease is lost, a timer fires, or the consumer stops. Exactly one of them may win. So each lease is a state machine, and
// a step that the table below lacks fails.
//
// For example, a handler hangs, and TakeAway retries its event: working becomes decided. When the handler returns at last, there is no step
// "decide" from there. So DecideOutcome returns false, and the handler's result is ignored.

// state says where a lease is on its way.
type state int32

const (
	queued  state = iota // no handler has the event yet, and no caller of Receive
	working              // a handler has it, or a caller of Receive
	decided              // it is known how to settle the lease, or the lease was lost

	// The settler sends outcomes to the store. A retry or release stays decided meanwhile.
	finishing // the settler has an outcome that finishes the event: an acknowledgement, or a rejection (a dead letter)
	confirmed // the store has accepted that

	// In these three states, the lease is no longer renewed. They differ for the later events of an ordered batch: see order.go.
	finished    // the store has finished the event
	unconfirmed // it was to be finished, and the settler has no answer that says so
	returned    // the event comes again: it was retried, released, lost or left to expire

	states // their number
)

// step is something that happens to a lease.
type step int

const (
	begin        step = iota // a handler or caller gets the event
	giveBack                 // it is released before that
	decide                   // its handler returns, or TakeAway cancels the handler
	submitFinish             // the settler gets an acknowledgement or a rejection
	confirm                  // the store has finished the event
	remove                   // the manager forgets the lease

	steps // their number
)

// transition is an entry of the table. Its zero value is a step that is not possible.
type transition struct {
	next       state
	isPossible bool
}

// to keeps the rows of the table short.
func to(next state) transition { return transition{next: next, isPossible: true} }

// transitions has the next state for each state and step. No step may undo a decision or a removal (TestTransitionsMoveForward).
//
// Confirm can also follow a retry or a release. That happens if the handler has acknowledged in its own transaction (AckTx), committed,
// and then returned an error.
var transitions = [states][steps]transition{
	queued:    {begin: to(working), giveBack: to(decided), decide: to(decided), remove: to(returned)},
	working:   {decide: to(decided), remove: to(returned)},
	decided:   {submitFinish: to(finishing), confirm: to(confirmed), remove: to(returned)},
	finishing: {confirm: to(confirmed), remove: to(unconfirmed)},
	confirmed: {remove: to(finished)},
	returned:  {submitFinish: to(unconfirmed)}, // the lease was lost just after its handler had returned
}

// advance takes a step, and reports whether it was possible. The caller holds the lock.
func (l *Lease) advance(s step) (ok bool) {
	t := transitions[l.state.load()][s]
	if t.isPossible {
		l.state.store(t.next)
	}
	return t.isPossible
}

// take is like advance, and takes the lock.
func (l *Lease) take(s step) (ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.advance(s)
}

// IsQueued reports whether the event still waits for a handler.
func (l *Lease) IsQueued() bool { return l.state.load() == queued }

// IsDecided reports whether it is too late for a handler's result to count.
func (l *Lease) IsDecided() bool {
	s := l.state.load()
	return s != queued && s != working
}

// wasToFinish reports whether the settler has got an acknowledgement or a rejection, even if the store has not accepted it.
func (l *Lease) wasToFinish() bool {
	s := l.state.load()
	return s == finishing || s == confirmed || s == finished || s == unconfirmed
}

// IsFinished reports whether the store has told the settler that the event is finished.
func (l *Lease) IsFinished() bool {
	s := l.state.load()
	return s == confirmed || s == finished
}

// atomicEnum is an enumerated value that goroutines share without a lock.
type atomicEnum[T ~int32] struct{ value atomic.Int32 }

func (a *atomicEnum[T]) load() T       { return T(a.value.Load()) }
func (a *atomicEnum[T]) store(value T) { a.value.Store(int32(value)) }
