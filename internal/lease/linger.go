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
// The consumer (Owner) says for how long, and timing.Pace has the numbers. A release, which gives an event back, ends the wait, because other
// processes may wait for that event. Lingering trades latency for throughput, and changes no outcome.

// linger waits after a call, so that the next batch can grow. It asks for the delay again after each wake-up, because the consumer may now need the
// settlements. WasInTx is true if handlers have acknowledged the last batch in their own transactions.
func (s *settler) linger(wasInTx bool) {
	began := time.Now()
	for {
		left := s.Owner.SettleDelay(wasInTx) - time.Since(began)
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

// isAwaited reports whether a worker waits for a settlement, or other processes for an event that is to be given back
// (TestReleaseEndsLingering).
func (s *settler) isAwaited() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.waiting, func(item Settlement) bool {
		return item.Caller != nil || item.Decision.Outcome == store.Release
	})
}
