package lease

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// This file sends one batch of outcomes, such as acknowledge or retry, to the store, and acts on the answer for each:
//
//	stored                                     the lease ends
//	the lease was lost                         it ends, too: another consumer has the event
//	the store is unreachable, or nobody knows  the call is repeated (settle_retry.go)
//	refused, and nothing has changed           the event is released, without counting the attempt (the "fallback")
//
// No failure may lose an event. At worst its lease expires, and it is delivered again (TestSettlePolicy). The settler's loop (settle.go) and its
// retrier both call settleBatch, perhaps at the same time, but never for the same partition.

// settleBatch settles leases. It overwrites the batch, and keeps no reference to it.
func (s *settler) settleBatch(ctx context.Context, batch []Settlement) {
	batch = s.finishAckedTx(ctx, batch) // takes out events that a handler's transaction has acknowledged (settle_tx.go)
	if len(batch) == 0 {
		return
	}
	s.Owner.BeforeSettle(ctx, batch) // may change the outcomes, and sees a settlement again with each retry or fallback
	releaseBlocked(batch)
	s.callStore(ctx, batch)
	var toRetry, fallbacks []Settlement
	done := batch[:0]
	for i := range batch {
		item := &batch[i]
		isRefused := errkind.IsRefusal(item.storeErr) || mustRelease(item.storeErr) // mustRelease: an earlier event is unfinished, or this one was given up
		switch {
		case mayRetry(ctx, item.storeErr):
			toRetry = append(toRetry, *item)
		case isRefused && !item.isFallback: // if the fallback is refused, too, the lease expires
			item.Lease.BlockLater() // if order matters, later events of its batch must come again, too
			fallbacks = append(fallbacks, item.releaseInstead())
		default:
			done = append(done, *item)
		}
	}
	s.retryLater(ctx, toRetry)
	s.finishLeases(ctx, done)
	if len(fallbacks) > 0 {
		s.settleBatch(ctx, fallbacks)
	}
}

// mayRetry reports whether a call is worth repeating. Ctx is cancelled when a shutdown can wait no longer.
func mayRetry(ctx context.Context, err error) bool {
	return errkind.IsTemporary(err) && ctx.Err() == nil
}

// callStore sets storeErr of each settlement. [store.Settlement] explains the fields of the request.
func (s *settler) callStore(ctx context.Context, batch []Settlement) {
	request := store.SettleRequest{
		Stream: s.Group.Stream, Group: s.Group.Group, Settlements: make([]store.Settlement, len(batch)),
	}
	for i := range batch {
		item := &batch[i]
		request.Settlements[i] = store.Settlement{
			Lease: item.Lease.Token, Outcome: item.Decision.Outcome, Delay: item.Decision.Delay, Reason: item.Lease.textToStore(&item.Decision),
			InTx: item.Lease.hasBegunTx(), After: item.after, Held: item.Decision.IsDeferred, Continues: item.Decision.Continues,
		}
	}
	timed, end := s.Settles.WithTimeout(ctx, timing.MaxCallTime)
	errs, err := s.Store.Settle(timed, request)
	end()
	if err != nil {
		errs = slices.Repeat([]error{err}, len(batch))
	}
	s.recordCall(ctx, errs, batch[0].isFallback) // only the retrier mixes fallbacks with others, and its calls record no success
	for i, err := range errs {
		batch[i].takeAnswer(err)
	}
}

// recordCall notes the result of a call for Health and for the log of outages. A release that follows a refused
// settlement does not count as a success, because the store has just failed.
func (s *settler) recordCall(ctx context.Context, errs []error, isFallback bool) {
	failed := slices.IndexFunc(errs, func(err error) bool { return err != nil && !errkind.IsLost(err) })
	if failed >= 0 {
		s.Settles.Record(ctx, errs[failed])
		return
	}
	if !isFallback && !s.hasFailed() { // hasFailed: some settlements still wait for the retrier
		s.Settles.Record(ctx, nil)
	}
}

// finishLeases removes leases whose result is final, and returns the results to the callers that wait for them.
func (s *settler) finishLeases(ctx context.Context, done []Settlement) {
	var lost []*Lease
	for i := range done {
		item := &done[i]
		if item.storeErr == nil {
			isInDoubt := item.isAssumed && item.Decision.Outcome == store.Reject // later events need proof of a rejection
			if !item.Decision.ComesAgain() && !isInDoubt {
				item.Lease.take(confirm) // records in the lease's state that the store has finished the event
			}
			s.Owner.Settled(ctx, item)
			continue
		}
		switch {
		case errkind.IsLost(item.storeErr):
			lost = append(lost, item.Lease)
		case errkind.IsTemporary(item.storeErr): // only at shutdown; otherwise settleBatch has kept it for a retry
			s.unsettled.Add(1)
		}
		item.Lease.BlockLater() // the event comes again, so later ones of its key or partition must not be finished
	}
	s.removeAndReply(done)
	if len(lost) > 0 {
		s.Owner.Lost(ctx, lost)
		timing.TrySend(s.leases.renewer.now) // other leases may be lost, too, and their handlers should stop
	}
}

// removeAndReply removes the leases first, so that a caller that has its result no longer finds them in flight.
func (s *settler) removeAndReply(done []Settlement) {
	leases := make([]*Lease, len(done))
	for i := range done {
		leases[i] = done[i].Lease
	}
	s.leases.removeLeases(leases)
	for i := range done {
		done[i].returnResult()
	}
}
