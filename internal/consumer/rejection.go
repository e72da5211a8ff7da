package consumer

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// If order matters, the next event of a key begins only when the store has the rejection of the one before. Say that
// event 1 is rejected, event 2 commits, and the process is killed before the rejection is stored. Event 1 would come
// again, and might succeed after event 2.
//
// A failed last attempt needs no rule here. It is a retry until the store has counted it, so the later events go back.

// maxRejectionWait is how long a worker waits for the store. Then it gives back the later events, and is free for
// other keys.
const maxRejectionWait = time.Second

// isRejectionBeforeOthers reports whether the settlement rejects an event, and later ones of its ordered batch wait
// for a handler.
func isRejectionBeforeOthers(s lease.Settlement) bool {
	return s.Decision.Outcome == store.Reject && slices.ContainsFunc(s.Lease.ListLater(), (*lease.Lease).IsQueued)
}

// submitInOrder submits the results of one call of the handler, and returns when the worker may go on.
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
	ctx, cancel := context.WithTimeout(ctx, maxRejectionWait)
	defer cancel()
	_, _ = call.Wait(ctx) // the leases say what the store has confirmed
	for _, s := range batch {
		if s.Decision.Outcome == store.Reject && !s.Lease.IsFinished() {
			r.leases.ReleaseUnstarted(s.Lease.ListLater())
		}
	}
}

// releaseBehindRejections takes the later events from the caller, for each rejection that the store has not confirmed.
func (r *Receiver) releaseBehindRejections(leases []*lease.Lease, decisions []lease.Decision) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed { // all events go back anyway
		return
	}
	isOpen := func(l *lease.Lease) bool { return !l.IsDecided() }
	for i, l := range leases {
		if decisions[i].Outcome == store.Reject && !l.IsFinished() && slices.ContainsFunc(l.ListLater(), isOpen) {
			r.submit(lease.ReleaseBehind(l)...)
		}
	}
}
