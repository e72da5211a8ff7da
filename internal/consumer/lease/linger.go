package lease

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
)

// The settler normally calls the store as soon as it has an outcome. If twenty processes do that on one partition,
// their calls just queue up in the database, so the settler may linger between calls to collect larger batches. This
// trades latency for throughput. The Owner chooses the delay, and a settlement that other work depends on ends it
// early.

// SettledBatch describes the settler's last call.
type SettledBatch struct {
	Events  int
	WasInTx bool // the handlers acknowledged them in their own transactions
}

// linger waits so that the next batch can grow. It recomputes the delay after each wake-up, because the consumer may
// now need the settlements.
func (s *settler) linger(last SettledBatch) {
	began := time.Now()
	for {
		left := s.Owner.SettleDelay(last) - time.Since(began)
		if left <= 0 || s.isAwaited() {
			return
		}
		timer := time.NewTimer(left)
		select {
		case <-timer.C:
		case <-s.wake: // a new settlement, or a fetch changed the pace
		case <-s.Stopping: // SettleDelay is 0 from now on
		}
		timer.Stop()
	}
}

// isAwaited reports whether a queued settlement may be holding up other work. A caller waits for its result, other
// processes for a release (TestReleaseEndsLingering), a key's next event for a rejection or in AwaitSettlement, and the
// whole process for a suspect.
func (s *settler) isAwaited() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.waiting, func(item Settlement) bool {
		outcome := item.Decision.Outcome
		hasWaiter := item.Caller != nil || item.Lease.isAwaited.Load()
		return hasWaiter || outcome == store.Release || outcome == store.Reject || item.Lease.Token.Alone
	})
}
