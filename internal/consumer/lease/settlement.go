package lease

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/store"
)

// A Settlement carries one event's outcome to the store, and the store's reply back. The settler takes it through these
// steps:
//
//	markSubmitted   once, when it is queued
//	releaseBlocked  before each store call
//	takeAnswer      after each store call
//	releaseInstead  at most once, if the store refuses the outcome
//	returnResult    exactly once, at the end
//
// Skipping returnResult would hang anyone who is waiting on the SettleCall: a caller of a Receiver, or a worker that
// must store a rejection before it handles the key's next event.

// Settlement is a lease that is waiting to be settled.
type Settlement struct {
	Lease    *Lease
	Decision Decision
	Caller   *SettleCall // nil if nobody is waiting for the result
	Index    int         // index of the result in Caller

	// The remaining fields belong to the settler.
	after       int64 // sequence of the event that must be finished first, or 0
	isFallback  bool  // this release replaces a refused outcome
	isAmbiguous bool  // an earlier call failed, but may have been stored
	isAssumed   bool  // the lease is gone, so we assume that it was; another consumer may have the event instead
	storeErr    error // the store's last reply
	callerErr   error // why the decision was replaced by a release; returned instead of storeErr
}

// markSubmitted sets item.after and advances the lease's state. It requires settler.mu, which guarantees that the event
// named by item.after is ahead of this one in the queue.
func markSubmitted(item *Settlement) {
	item.after = item.Lease.settlesAfter()
	if item.Decision.Outcome == store.Acknowledge {
		item.Lease.noteSuccess()
	}
	if !item.Decision.ComesAgain() {
		item.Lease.take(submitFinish) // lets the next event settle after this one
	}
}

// releaseBlocked turns acknowledgements and rejections into releases if an earlier event in their ordered batch has
// failed, so that the events are handled again in order. It exempts events that the deduplication inbox shows were
// handled by an earlier delivery.
func releaseBlocked(batch []Settlement) {
	for i := range batch {
		item := &batch[i]
		if !item.Decision.ComesAgain() && item.Lease.IsBlocked() && !item.Lease.IsRepeated() {
			item.Decision = Decision{Outcome: store.Release}
			item.callerErr = ErrBlocked
		}
	}
}

// forStore returns what the store is asked to do.
func (s *Settlement) forStore() store.Settlement {
	d := &s.Decision
	stored := store.Settlement{Lease: s.Lease.Token, Reason: s.Lease.textToStore(d), InTx: s.Lease.HasBegunTx(), After: s.after}
	if d.IsLast {
		stored.Outcome = store.Reject
		return stored
	}
	stored.Outcome = d.Outcome
	stored.Delay = d.Delay
	stored.Held = d.IsDeferred
	stored.Continues = d.releaseSavesText()
	return stored
}

// takeAnswer sets storeErr from the store's reply. A lost lease counts as success if this process probably ended it.
func (s *Settlement) takeAnswer(err error) {
	isLost := errkind.IsLost(err) && !mustRelease(err)
	switch {
	case isLost && s.Lease.IsAckedTx(): // the handler's transaction committed, even if the handler then failed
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

// mustRelease reports whether the store refused a settlement but left the event leased to us. That happens if the
// preceding event is unfinished, the event was given up, or its transaction is still open.
func mustRelease(err error) bool {
	return errors.Is(err, store.ErrEarlierOpen) || errors.Is(err, store.ErrGivenUp) || errors.Is(err, errkind.ErrLocked)
}

// releaseInstead returns a release to replace a refused settlement, so that the event doesn't have to wait for its
// lease to expire. The caller still gets the original error.
func (s *Settlement) releaseInstead() Settlement {
	fallback := *s
	fallback.isFallback = true
	fallback.callerErr = cmp.Or(s.callerErr, s.storeErr)
	fallback.Decision = Decision{Outcome: store.Release, Delay: s.Decision.Delay, IsDeferred: s.Decision.IsDeferred}
	return fallback
}

// returnResult replies to the caller and then cancels the event's contexts. The order matters, because the caller may
// have passed one of those contexts to Wait.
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
	done    chan struct{} // closed when all results are in
}

// NewSettleCall returns a call that expects the given number of results.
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

// Wait returns the results, or ctx's error if it is cancelled first. The results take precedence, because ctx may be a
// lease's context, which is cancelled when the lease is settled.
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
