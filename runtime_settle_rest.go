package rheo

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/wrapped"
	"github.com/rheo-go/rheo/store"
)

// The settler normally makes its next call as soon as it has something to settle. If twenty processes do that on one
// partition, their calls only queue up in the database. So it may rest between two calls, and settle more events in
// each. runtime_pace.go says for how long.

// restAfter lets the next batch grow, if that helps. The rest ends early when the run needs the settlements.
func (s *settler) restAfter(wasInTx bool) {
	began := time.Now()
	for {
		left := s.chooseRest(wasInTx) - time.Since(began)
		if left <= 0 || s.isNeeded() {
			return
		}
		timer := time.NewTimer(left)
		select {
		case <-timer.C:
		case <-s.wake: // there is another settlement, or a fetch has changed the pace
		case <-s.run.stopping:
		}
		timer.Stop()
	}
}

// chooseRest returns how long the settler may rest after a call. If transactions acknowledge the events, the store only has to tidy up after
// them, so it rests a little even without competition.
func (s *settler) chooseRest(wasInTx bool) time.Duration {
	const afterTx = 20 * time.Millisecond
	r := s.run
	if !r.isConsumer || r.isOrdered() {
		return 0
	}
	keysWait := r.isKeyOrdered() || r.config.Load().MaxPerKey > 0
	rest := r.pace.restTime(keysWait)
	_, tidiesUp := wrapped.As[store.TxFinisher](r.client.ownStore)
	if wasInTx && tidiesUp && !keysWait {
		return max(rest, afterTx)
	}
	return rest
}

// isNeeded reports whether the settlements must not wait: the run stops, it is short of room for its next fetch, or other processes should get events.
func (s *settler) isNeeded() bool {
	leases := s.run.leases
	if s.run.isStopping() || leases.countFree() <= leases.limit/2 || leases.countBytes() >= maxAheadBytes/2 {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.waiting, func(p queuedSettlement) bool { return p.decision.outcome == store.Release })
}
