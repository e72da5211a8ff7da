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

// This file is the graceful shutdown of a consumer's handlers. It ends early as soon as all handlers have returned:
//
//	immediately         unstarted events are released
//	after StopTimeout   the handlers' contexts are cancelled
//	after stopGrace     their events are released too, and Run stops waiting for them
//
// An interrupted handler must not use up an attempt (TestDeploysCostNoAttempt), except at a drain's deadline, and Run
// must return in time (TestStopFitsIntoKubernetes).

// Run returns at most 8 seconds after StopTimeout, even if handlers hang and the store doesn't answer: 3 for the
// handlers, then 5 for the store (storeGrace). With the default StopTimeout of 20 seconds, that fits into Kubernetes'
// 30-second grace period.
const (
	// stopGrace is how long a handler has to return after StopTimeout has cancelled its context.
	stopGrace = 3 * time.Second
	// handOverDelay delays the redelivery of an abandoned handler's events, so that its process can exit first.
	handOverDelay = 5 * time.Second
)

// errInterrupted cancels the handlers' contexts when StopTimeout expires.
var errInterrupted = fmt.Errorf("%w: the consumer is stopping, and its StopTimeout has expired", errkind.ErrClosed)

// stopHandlers waits for the consumer to start stopping, and then takes the steps above. Finished is closed when all
// handlers have returned.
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

// giveUpHandlers takes the events from handlers that haven't returned in time, and lets Run return without them.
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
	r.giveUp()
}

// decideInterrupted returns how to settle an event whose handler has outlasted StopTimeout.
func (r *Consumer) decideInterrupted(l *lease.Lease, minDelay time.Duration) lease.Decision {
	if !r.drain.hasOutlasted(l, r.stopTimeout) {
		// Leave Reason empty, which is how activity.Meter tells an interruption from a handler's own release.
		return lease.Decision{Outcome: store.Release, Delay: minDelay}
	}
	delay := max(r.config.Load().retryDelay(l), minDelay)
	return lease.Decision{Outcome: store.Retry, Reason: reasonOverrun, Delay: delay}
}

// waitForWorkers waits until all workers have ended, or giveUpHandlers has abandoned them.
func (r *Consumer) waitForWorkers() {
	ended := make(chan struct{})
	go func() {
		r.workers.Wait() // leaks along with any handler that never returns
		close(ended)
	}()
	select {
	case <-ended:
	case <-r.gaveUp.Done():
	}
}
