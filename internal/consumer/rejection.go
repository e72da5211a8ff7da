package consumer

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// In an ordered group, a key's next event starts only once the previous event's rejection is stored. Otherwise, event 1
// could be rejected, event 2 could commit, and the process could be killed before storing the rejection. Event 1 would
// then be redelivered, and might succeed after event 2.
//
// A failed last attempt needs no such rule. It is submitted as a retry, which releases the later events anyway.

// maxSettlementWait is how long a worker waits for an earlier event's settlement to be stored. After that, it releases
// the later events and moves on to other keys.
const maxSettlementWait = time.Second

// isRejectionBeforeOthers reports whether s rejects an event that has unstarted events ordered behind it.
func isRejectionBeforeOthers(s lease.Settlement) bool {
	return s.Decision.Outcome == store.Reject && slices.ContainsFunc(s.Lease.ListLater(), (*lease.Lease).IsQueued)
}

// submitInOrder submits the results of one handler call, and returns when the worker may continue.
func (r *Consumer) submitInOrder(ctx context.Context, batch ...lease.Settlement) {
	if !slices.ContainsFunc(batch, isRejectionBeforeOthers) {
		r.submit(batch...)
		return
	}
	call := lease.NewSettleCall(len(batch))
	for i := range batch {
		batch[i].Caller = call
		batch[i].Index = i
	}
	r.submit(batch...)
	ctx, cancel := context.WithTimeout(ctx, maxSettlementWait)
	defer cancel()
	_, _ = call.Wait(ctx) // the leases record what the store confirmed
	for _, s := range batch {
		if s.Decision.Outcome == store.Reject && !s.Lease.IsFinished() {
			r.leases.ReleaseUnstarted(s.Lease.ListLater())
		}
	}
}

// releaseBehindRejections takes back from the caller any events ordered behind an unconfirmed rejection.
func (r *Receiver) releaseBehindRejections(leases []*lease.Lease, decisions []lease.Decision) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed { // all events are being released anyway
		return
	}
	isOpen := func(l *lease.Lease) bool { return !l.IsDecided() }
	for i, l := range leases {
		if decisions[i].Outcome == store.Reject && !l.IsFinished() && slices.ContainsFunc(l.ListLater(), isOpen) {
			r.submit(lease.ReleaseBehind(l)...)
		}
	}
}
