package lease

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
)

// The settler (settle.go) normally makes its next call as soon as it has an outcome. If twenty processes do that on one
// partition, their calls only queue up in the database. So it may linger between two calls, and settle more events in
// each.
//
// The consumer (Owner) says for how long, and timing.Pace has the numbers. A settlement that other work
// depends on ends the wait. Lingering trades latency for throughput, and changes no outcome.

// SettledBatch describes the last call of the settler.
type SettledBatch struct {
	Events  int
	WasInTx bool // handlers have acknowledged them in their own transactions
}

// linger waits after a call, so that the next batch can grow. It asks for the delay again after each wake-up, because the consumer may now need the
// settlements.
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
		case <-s.wake: // there is another settlement, or a fetch has changed the pace
		case <-s.Stopping: // SettleDelay is 0 from now on
		}
		timer.Stop()
	}
}

// isAwaited reports whether somebody may wait for a settlement: its caller, other processes for a released event
// (TestReleaseEndsLingering), the next event of a key for a rejection, or the whole process for a suspect.
func (s *settler) isAwaited() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.waiting, func(item Settlement) bool {
		outcome := item.Decision.Outcome
		return item.Caller != nil || outcome == store.Release || outcome == store.Reject || item.Lease.Token.Alone
	})
}
