package breaker

import "math"

// handlerUse is a snapshot of what a consumer's handlers are doing. A probe is a call for a slow or failing event.
type handlerUse struct {
	Capacity

	busy          int // calls that are running or waiting for a handler
	slow          int // running calls that are slow or probes
	probes        int // running probes
	failingProbes int // running probes whose circuit is open

	healthyLoad      float64 // how many handlers healthy events occupy on average
	isHealthyWaiting bool    // the store has more healthy events than the handlers can take
	isCaughtUp       bool    // a fetch would find no more events, or has no room for them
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

// room says how many more probes may start.
type room struct {
	// afterSuccess is how many more calls may start for slow circuits whose last call succeeded.
	afterSuccess int
	// afterFailure is how many more calls may start for slow or open circuits whose last call failed.
	afterFailure int
	// whileOpen is how many of the calls in afterFailure may be for open circuits.
	whileOpen int
}

// countRoom returns the room for probes. TestCountRoom has an example of each case.
func countRoom(u handlerUse) room {
	belowFailingLimit := max(u.ForFailing-u.slow, 0)
	// A consumer without a free handler doesn't fetch. Slow events therefore take the last handler only after a fetch has
	// shown that no healthy event is waiting for it.
	belowSlowLimit := belowFailingLimit
	if u.isCaughtUp {
		belowSlowLimit = max(u.ForSlow-u.slow, 0)
	}
	if u.isRecovering {
		return room{afterSuccess: belowSlowLimit, afterFailure: belowFailingLimit, whileOpen: belowFailingLimit}
	}

	guaranteed := 0
	if !u.isResting {
		share := max(u.Handlers/handlersPerGuaranteedProbe, 1)
		guaranteed = min(max(share-u.probes, 0), belowFailingLimit)
	}
	if u.isHealthyWaiting {
		return room{afterSuccess: guaranteed, afterFailure: guaranteed, whileOpen: guaranteed}
	}

	// Work that succeeds may use any free handler. For work that fails, a handler that is free at this moment is not
	// spare if healthy events need it on average.
	free := u.Handlers - u.busy
	keptForHealthy := int(math.Ceil(loadHeadroom*u.healthyLoad - negligibleLoad))
	spare := min(free, u.Handlers-keptForHealthy-u.slow, belowFailingLimit)
	failingShare := (free + u.failingProbes) / sparePerFailingProbe
	return room{
		afterSuccess: max(min(free, belowSlowLimit), guaranteed),
		afterFailure: max(spare, guaranteed),
		whileOpen:    max(min(spare, failingShare-u.failingProbes), guaranteed),
	}
}
