package lease

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/store"
)

// A Settlement carries the outcome of one event, such as acknowledge or retry, to the store, and the store's answer back. The settler, the goroutine
// that makes these calls (settle.go), passes each through these steps:
//
//	markSubmitted   once, when it enters the queue
//	releaseBlocked  before each call to the store
//	takeAnswer      after each call to the store; the call may be repeated
//	releaseInstead  at most once, if the store has refused the outcome
//	returnResult    exactly once, at the end
//
// A caller of a Receiver waits for the result with a SettleCall, and would hang if returnResult were left out. A
// worker waits only for a rejection that later events of its key must follow.

// Settlement is a lease that waits to be settled.
type Settlement struct {
	Lease    *Lease
	Decision Decision
	Caller   *SettleCall // waits for the result; nil if nobody does
	Index    int         // of the result in Caller

	// Only the settler uses the other fields.
	after       int64 // if order matters, the sequence of an earlier event of the same fetch that must be finished first; 0 if none
	isFallback  bool  // it is the release that follows a refused outcome
	isAmbiguous bool  // an earlier call may have been stored, and then the store no longer knows the lease
	isAssumed   bool  // that has happened, but another consumer may also have got the event
	storeErr    error // the store's last answer
	callerErr   error // why the settler has replaced the decision by a release; the caller gets it in place of storeErr
}

// markSubmitted notes in the state of the lease (state.go) what the store is about to get. If order matters, it also sets item.after: the earlier event
// that the store must have finished first. The caller holds the settler's lock, so that event is always ahead of this one in the queue.
func markSubmitted(item *Settlement) {
	item.after = item.Lease.settlesAfter()
	if !item.Decision.ComesAgain() {
		item.Lease.take(submitFinish) // an acknowledgement or rejection, so the next event may name this one in its after
	}
}

// releaseBlocked releases events that a handler has finished, if an event before them in their ordered batch has failed. All of them
// are handled again, in order. The exception is IsRepeated: an inbox (which deduplicates events) shows that an earlier delivery has handled it.
func releaseBlocked(batch []Settlement) {
	for i := range batch {
		item := &batch[i]
		if !item.Decision.ComesAgain() && item.Lease.IsBlocked() && !item.Lease.IsRepeated() {
			item.Decision = Decision{Outcome: store.Release}
			item.callerErr = ErrBlocked
		}
	}
}

// takeAnswer sets storeErr from the store's answer. A lost lease counts as success if this process has already finished with the event.
func (s *Settlement) takeAnswer(err error) {
	isLost := errkind.IsLost(err) && !mustRelease(err)
	switch {
	case isLost && s.Lease.IsAckedTx(): // the handler's own transaction (AckTx) has committed the acknowledgement, even if the handler then failed
		s.storeErr = nil
		s.Decision = Decision{Outcome: store.Acknowledge}
	case isLost && s.isAmbiguous: // the earlier call was stored after all
		s.isAssumed = true
		s.storeErr = nil
	default:
		s.storeErr = err
		s.isAmbiguous = s.isAmbiguous || errkind.IsAmbiguous(err)
	}
}

// mustRelease reports whether the store has refused a settlement but keeps the lease, until this process releases the event.
// The earlier event (Settlement.after) is not finished, this event was given up, or its transaction is still open.
func mustRelease(err error) bool {
	return errors.Is(err, store.ErrEarlierOpen) || errors.Is(err, store.ErrGivenUp) || errors.Is(err, errkind.ErrLocked)
}

// releaseInstead returns what takes the place of a settlement that the store has refused. The release spares the event the wait for its lease to
// expire. The caller still gets the first error. The release keeps the decision's delay, and IsDeferred (the circuit breaker has chosen it).
func (s *Settlement) releaseInstead() Settlement {
	fallback := *s
	fallback.isFallback = true
	fallback.callerErr = cmp.Or(s.callerErr, s.storeErr)
	fallback.Decision = Decision{Outcome: store.Release, Delay: s.Decision.Delay, IsDeferred: s.Decision.IsDeferred}
	return fallback
}

// returnResult gives the caller callerErr, or else storeErr, and then cancels the contexts under which the event is handled. The order matters,
// because the caller may have passed one of them to Wait.
func (s *Settlement) returnResult() {
	if s.Caller != nil {
		s.Caller.setResult(s.Index, cmp.Or(s.callerErr, s.storeErr))
	}
	if errkind.IsLost(s.storeErr) {
		s.Lease.endContexts(s.storeErr)
	} else {
		s.Lease.endContexts(errSettled)
	}
}

// SettleCall collects the results of the leases that one caller settles.
type SettleCall struct {
	results []error
	missing atomic.Int64
	done    chan struct{} // closed when no result is missing
}

// NewSettleCall returns a call that waits for so many results.
func NewSettleCall(leases int) *SettleCall {
	c := &SettleCall{results: make([]error, leases), done: make(chan struct{})}
	c.missing.Store(int64(leases))
	return c
}

func (c *SettleCall) setResult(index int, err error) {
	c.results[index] = err
	if c.missing.Add(-1) == 0 {
		close(c.done)
	}
}

// Wait returns the results, or the error of ctx if it is cancelled before. If both are there, it returns the results: ctx may be the
// context of a lease, which is cancelled when the lease is settled.
func (c *SettleCall) Wait(ctx context.Context) ([]error, error) {
	select {
	case <-c.done:
		return c.results, nil
	case <-ctx.Done():
	}
	select {
	case <-c.done:
		return c.results, nil
	default:
		return nil, ctx.Err()
	}
}
