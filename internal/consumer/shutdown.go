package consumer

import (
	"context"
	"fmt"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// This file is the graceful shutdown of a consumer's handlers. One goroutine runs stopHandlers, and ends early as soon as all handlers have returned:
//
//	at once             events that no handler has begun go back to the store
//	after StopTimeout   the contexts of the handlers are cancelled
//	after stopGrace     their events go back, too, and Run no longer waits for them
//
// A change must keep two promises: an interrupted handler costs its event no attempt (TestDeploysCostNoAttempt), and Run returns in time
// (TestStopFitsIntoKubernetes). Only the deadline of a drain can cost an attempt (drain_deadline.go).

// Run returns at most 8 seconds after StopTimeout, even if handlers hang and the store does not answer: 3 for the handlers, and then
// 5 for the store (storeGrace). With the default StopTimeout of 20 seconds, that fits into the 30 seconds that Kubernetes allows.
const (
	// stopGrace is how long a handler may still work after StopTimeout has cancelled its context.
	stopGrace = 3 * time.Second
	// handOverDelay is how long other consumers wait for the events of a handler that has not returned, so that its process can end first.
	handOverDelay = 5 * time.Second
)

// errInterrupted is why the contexts of handlers are cancelled if the consumer stops.
var errInterrupted = fmt.Errorf("%w: the consumer is stopping, and its StopTimeout has expired", errkind.ErrClosed)

// stopHandlers waits until the consumer begins to stop, and then takes the steps above. Finished is closed when no handler works any more.
func (r *Consumer) stopHandlers(ctx context.Context, endHandling context.CancelCauseFunc, finished <-chan struct{}) {
	<-r.stopping
	r.report.sendNotice(ctx, observe.Stopping, nil)
	timer := time.NewTimer(r.stopTimeout)
	defer timer.Stop()
	r.leases.ReleaseUnstarted(r.leases.List())
	select {
	case <-finished:
		return
	case <-timer.C:
	}
	endHandling(errInterrupted)
	timer.Reset(stopGrace)
	select {
	case <-finished:
	case <-timer.C:
		r.giveUpHandlers(ctx)
	}
}

// giveUpHandlers gives back the events of handlers that have not returned in time, and makes Run return without them.
func (r *Consumer) giveUpHandlers(ctx context.Context) {
	var taken []lease.Settlement
	for _, l := range r.leases.List() {
		if l.TakeAway(errInterrupted) {
			taken = append(taken, lease.Settlement{Lease: l, Decision: r.decideInterrupted(l, handOverDelay)})
		}
	}
	r.submit(taken...)
	r.report.logHangingHandlers(ctx, taken, "handlers are still running 3s after StopTimeout, so the consumer stops without them and releases "+
		"their events; make them return when their contexts are canceled")
	close(r.gaveUp)
}

// decideInterrupted returns how to settle an event whose handler has outlasted StopTimeout.
func (r *Consumer) decideInterrupted(l *lease.Lease, minDelay time.Duration) lease.Decision {
	if !r.drain.hasOutlasted(l, r.stopTimeout) {
		// Leave Reason empty: activity.Meter tells an interruption from a handler's own release by that.
		return lease.Decision{Outcome: store.Release, Delay: minDelay}
	}
	delay := max(r.config.Load().retryDelay(l), minDelay)
	return lease.Decision{Outcome: store.Retry, Reason: reasonOverrun, Delay: delay}
}

// waitForWorkers waits until all workers have ended, or until giveUpHandlers has abandoned those that hang.
func (r *Consumer) waitForWorkers() {
	ended := make(chan struct{})
	go func() {
		r.workers.Wait() // if a handler never returns, this goroutine stays with it
		close(ended)
	}()
	select {
	case <-ended:
	case <-r.gaveUp:
	}
}
