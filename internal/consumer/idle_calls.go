package consumer

import (
	"context"

	"github.com/rheo-go/rheo/internal/consumer/reasons"
)

// This file prevents a thundering herd, with a semaphore that all runs of a client share.
//
// A process with a stream per tenant may start 2,000 consumers at once, and wakes them all after losing a connection.
// If they all called the store at that moment, most calls would time out waiting for a connection, and the log would
// report an outage. An idle run therefore takes a token before calling the store, and the call's timeout starts only
// then. A run that has just received events needs no token, so throughput isn't limited. A run may hold at most one
// token, and must not wait for events while holding it.

// maxIdleCalls is how many idle runs may call the store at once. With four connections and 10 ms of latency, these
// calls take about a second. See slots_test.go in consumertest.
const maxIdleCalls = 64

// idleCalls is one run's handle on the client's semaphore.
type idleCalls struct {
	taken    chan struct{} // one value per token in use
	stopping <-chan struct{}
	report   *reporter
}

// take waits for a token, which the caller must free. It returns false if the run stops first.
func (s idleCalls) take(ctx context.Context) bool {
	if len(s.taken) == cap(s.taken) {
		s.report.logWait(ctx, reasons.ClientBusy)
	}
	select {
	case s.taken <- struct{}{}:
		return true
	case <-s.stopping:
		return false
	}
}

func (s idleCalls) free() { <-s.taken }

// loopIdleCalls is the fetch loop's handle. The loop needs a token unless its last ordinary fetch found events.
type loopIdleCalls struct {
	idleCalls
	hasFoundEvents bool
}

func (s *loopIdleCalls) noteFetch(fetched fetchResult) { s.hasFoundEvents = !fetched.isEmpty }

func (s *loopIdleCalls) isNeeded() bool { return !s.hasFoundEvents }
