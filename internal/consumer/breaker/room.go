package breaker

import "math"

// handlerUse is a snapshot of what a consumer's handlers are doing. A probe is a call for a slow or failing event.
type handlerUse struct {
	handlers  int // how many calls may run at once
	slowLimit int // how many of them may be slow calls or probes

	busy          int // calls that are running or waiting for a handler
	slow          int // running calls that count against slowLimit
	probes        int // running probes
	failingProbes int // running probes whose circuit is open

	healthyLoad      float64 // how many handlers healthy events occupy on average
	isHealthyWaiting bool    // the store has more healthy events than the handlers can take
	isRecovering     bool    // the last probes succeeded quickly
	isResting        bool    // a probe has just failed, so no handler is guaranteed to probes for a while
}

const (
	// loadHeadroom reserves a tenth more handlers than healthy events need on average, because events arrive unevenly.
	loadHeadroom = 1.1
	// negligibleLoad is a load so small that no handler is reserved for it.
	negligibleLoad = 0.1
	// Failing events will probably hang again, so they get only half of the spare handlers.
	sparePerFailingProbe = 2
	// Probes get a tenth of the handlers even if none is spare, or a circuit could never close during a backlog.
	handlersPerGuaranteedProbe = 10
)

// countRoom returns how many more probes may start, and how many of them may be failing events rather than slow ones.
// TestCountRoom has an example of each case.
func countRoom(u handlerUse) (all, failing int) {
	belowLimit := max(u.slowLimit-u.slow, 0)
	if u.isRecovering {
		return belowLimit, belowLimit
	}

	guaranteed := 0
	if !u.isResting {
		share := max(u.handlers/handlersPerGuaranteedProbe, 1)
		guaranteed = min(max(share-u.probes, 0), belowLimit)
	}
	if u.isHealthyWaiting {
		return guaranteed, guaranteed
	}

	// A handler that is free at this moment is not spare if healthy events need it on average.
	free := u.handlers - u.busy
	keptForHealthy := int(math.Ceil(loadHeadroom*u.healthyLoad - negligibleLoad))
	spare := min(free, u.handlers-keptForHealthy-u.slow, belowLimit)
	failingShare := (free + u.failingProbes) / sparePerFailingProbe
	spareForFailing := min(spare, failingShare-u.failingProbes)
	return max(spare, guaranteed), max(spareForFailing, guaranteed)
}
