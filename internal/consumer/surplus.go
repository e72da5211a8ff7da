package consumer

import (
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

// If handlers slow down after a large prefetch, the prefetched events wait here while other processes are idle. A
// goroutine therefore releases the surplus (TestSlowEventsAfterFastOnes).
//
// It releases the newest events first, so that no handler gets an event after an earlier one of its key or partition
// was released. The times and counts here affect only latency.

// surplusInterval is how often to check for a surplus while there are prefetched events.
const surplusInterval = 50 * time.Millisecond

// giveBackRegularly runs until the run stops.
func (r *Consumer) giveBackRegularly() {
	for {
		select {
		case <-r.stopping:
			return
		case <-r.demand.added:
		}
		for hasPrefetch := true; hasPrefetch && !r.isStopping(); {
			timing.WaitUnlessEnded(surplusInterval, r.stopping)
			hasPrefetch = r.giveBackSurplus()
		}
	}
}

// giveBackSurplus releases events that the handlers won't start soon: immediately if all handlers are stuck, and
// otherwise once the oldest has waited too long. It reports whether there were any prefetched events.
func (r *Consumer) giveBackSurplus() (hasPrefetch bool) {
	needed := r.demand.countNeeded()
	if r.leases.Len() <= needed {
		return false
	}
	mayKeep := r.demand.countMayKeep()
	patience := r.pace.ChoosePatience()
	if r.demand.isStuck() {
		mayKeep = needed
		patience = 0
	}
	if r.leases.Len() <= mayKeep {
		return true
	}
	waiting, working := r.leases.ListUndecided()
	if len(waiting) == 0 || len(waiting)+working <= needed {
		return false
	}
	surplus := min(len(waiting)+working-mayKeep, len(waiting))
	oldest := waiting[len(waiting)-1]
	if surplus > 0 && oldest.TimeSinceFetch() >= patience {
		r.leases.ReleaseUnstarted(waiting[:surplus])
	}
	return true
}
