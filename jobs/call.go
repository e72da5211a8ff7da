package jobs

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// A worker would wait for two commits per job, its start and its save. The handler from Handle therefore returns a success
// before it is saved. Once the user's middleware has returned too, the table's consumer gives the worker to the next job,
// and then saves on the same goroutine. The event stays in flight until that has worked.

// call is what the table's consumer and the handlers from Handle tell each other about one delivery.
type call struct {
	consumer *companion
	ctx      context.Context //nolint:containedctx // the handler's, which middleware can't cancel
	hasRow   atomic.Bool     // a handler from Handle has taken care of the row

	mu       sync.Mutex
	save     func() error // nil unless a success has been postponed; only its first call saves
	timer    *time.Timer  // keeps slow middleware from delaying the save
	hasEnded bool         // middleware may return while the handler is still running
}

// callKey is the key of the *call in the contexts of a table's consumer.
type callKey struct{}

// postpone reports whether the consumer will save the run's success.
func (c *call) postpone(r *run) bool {
	const maxDelay = time.Millisecond
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.hasEnded || c.save != nil || c.consumer.hasOneWorker {
		return false
	}
	save := sync.OnceValue(func() error { return r.saveSuccess(c.ctx) })
	c.save = save
	c.timer = time.AfterFunc(maxDelay, func() { _ = save() }) // the consumer waits for the result
	return true
}

// end returns the postponed save, or nil.
func (c *call) end() (save func() error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hasEnded = true
	if c.timer != nil {
		c.timer.Stop()
	}
	return c.save
}

// awaitPostponed lets middleware that calls us with the handler's context see the job's success.
func awaitPostponed(ctx context.Context) {
	c, isInConsumer := ctx.Value(callKey{}).(*call)
	if !isInConsumer {
		return
	}
	c.mu.Lock()
	save := c.save
	c.mu.Unlock()
	if save != nil {
		_ = save() // the consumer deals with the result
	}
}
