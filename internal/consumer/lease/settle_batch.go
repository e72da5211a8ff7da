package lease

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// This file sends one batch of outcomes to the store, and acts on the result of each:
//
//	stored                  the lease ends
//	lease lost              the lease ends, because another consumer has the event
//	unreachable or unknown  the call is retried (settle_retry.go)
//	refused                 the event is released without counting an attempt (the "fallback")
//
// No failure may lose an event; at worst, its lease expires and it is redelivered (TestSettlePolicy). The settler and
// its retrier may call settleBatch concurrently, but never for the same partition.

// settleBatch overwrites batch, but doesn't retain it.
func (s *settler) settleBatch(ctx context.Context, batch []Settlement) {
	batch = s.finishAckedTx(ctx, batch)
	if len(batch) == 0 {
		return
	}
	s.Owner.BeforeSettle(ctx, batch) // called again for each retry or fallback
	releaseBlocked(batch)
	s.callStore(ctx, batch)
	var toRetry, fallbacks []Settlement
	done := batch[:0]
	for i := range batch {
		item := &batch[i]
		isRefused := errkind.IsRefusal(item.storeErr) || mustRelease(item.storeErr)
		switch {
		case mayRetry(ctx, item.storeErr):
			toRetry = append(toRetry, *item)
		case isRefused && !item.isFallback: // if the fallback is refused too, the lease expires
			item.Lease.BlockLater()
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

// mayRetry reports whether a call is worth retrying. The context is cancelled when the shutdown's grace period ends.
func mayRetry(ctx context.Context, err error) bool {
	return errkind.IsTemporary(err) && ctx.Err() == nil
}

// callStore sends the batch, and sets each settlement's storeErr.
func (s *settler) callStore(ctx context.Context, batch []Settlement) {
	request := store.SettleRequest{
		Stream: s.Group.Stream, Group: s.Group.Group, Settlements: make([]store.Settlement, len(batch)),
	}
	for i := range batch {
		request.Settlements[i] = batch[i].forStore()
	}
	timed, end := s.Settles.WithTimeout(ctx, timing.MaxCallTime)
	errs, err := s.Store.Settle(timed, request)
	end()
	if err != nil {
		errs = slices.Repeat([]error{err}, len(batch))
	}
	// Checking batch[0] is enough: only the retrier sends mixed batches, and its calls never record a success.
	s.recordCall(ctx, errs, batch[0].isFallback)
	for i, err := range errs {
		batch[i].takeAnswer(err)
	}
}

// recordCall reports a call's result for Health and the outage log. A fallback release doesn't count as a success,
// because the store has just refused the original settlement.
func (s *settler) recordCall(ctx context.Context, errs []error, isFallback bool) {
	failed := slices.IndexFunc(errs, func(err error) bool { return err != nil && !errkind.IsLost(err) })
	if failed >= 0 {
		s.Settles.Record(ctx, errs[failed])
		return
	}
	if !isFallback && !s.hasFailed() {
		s.Settles.Record(ctx, nil)
	}
}

// finishLeases removes leases whose result is final, and replies to any waiting callers.
func (s *settler) finishLeases(ctx context.Context, done []Settlement) {
	var lost []*Lease
	for i := range done {
		item := &done[i]
		if item.storeErr == nil {
			// An assumed rejection isn't enough for the events ordered behind it.
			isInDoubt := item.isAssumed && item.Decision.Outcome == store.Reject
			if !item.Decision.ComesAgain() && !isInDoubt {
				item.Lease.take(confirm)
			}
			s.Owner.Settled(ctx, item)
			continue
		}
		switch {
		case errkind.IsLost(item.storeErr):
			lost = append(lost, item.Lease)
		case errkind.IsTemporary(item.storeErr): // only at shutdown; otherwise it would have been retried
			s.unsettled.Add(1)
		}
		item.Lease.BlockLater() // the event will be redelivered, so later ones must not overtake it
	}
	s.removeAndReply(done)
	if len(lost) > 0 {
		s.Owner.Lost(ctx, lost)
		timing.TrySend(s.leases.renewer.now) // other leases may be lost, too, and their handlers should stop
	}
}

// removeAndReply removes the leases before replying, so that a caller with a result never sees them in flight.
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
