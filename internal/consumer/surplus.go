package consumer

import (
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

// A consumer prefetches as many events as its handlers will begin soon (demand.go). If they then turn slow, those events wait here while other
// processes are idle. So a goroutine of the consumer gives the surplus back to the store (TestSlowEventsAfterFastOnes).
//
// It gives back the newest events first, so that no handler gets an event after an earlier one of its key or partition has gone back. The times and
// counts only affect latency, and may be tuned.

// surplusInterval is the time between two checks, while the consumer has more events than its handlers work on.
const surplusInterval = 50 * time.Millisecond

// giveBackRegularly returns when the run stops.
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

// giveBackSurplus gives back the events that the handlers will not begin soon: at once if all handlers are stuck, and
// otherwise if the oldest has waited for long. It reports whether it has found any prefetched events.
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
