package storeparts

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"

	"github.com/rheo-go/rheo"
)

// A database takes about as long to commit 100 events as to commit one, so batching pays off. There is no batching
// timer, so a lone caller is never delayed.

// Combiner implements group commit: it batches concurrent appends so that they share a round trip and a flush to
// disk. When the combiner is idle, an append runs immediately on the caller's goroutine. Appends that arrive in the
// meantime form the next batch.
//
// If the store rejects a batch, each append is retried on its own, so that no caller gets an error caused by another.
//
// C is the store's representation of one append, which carries the events and later the result. Set Life and Run
// before use. A Combiner is safe for concurrent use.
type Combiner[C any] struct {
	Life *Lifetime
	// Run appends the events of all the calls and sets their results. An error applies to all of the calls.
	Run func(ctx context.Context, calls []C) error

	mu      sync.Mutex
	busy    bool
	waiting []*combinedCall[C]
}

// Size is the size of an append. A batch is limited to 1,000 events and 4 MiB, unless a single append is larger.
type Size struct{ Events, Bytes int }

const (
	maxCombinedEvents = 1000
	maxCombinedBytes  = 4 << 20
)

type combinedCall[C any] struct {
	ctx  context.Context //nolint:containedctx // the context of the call that waits
	call C
	size Size
	done chan struct{} // closed once err is set
	err  error

	// Combiner.mu guards these.
	hasLeft bool
	onLeave func() // nil until the call runs
}

// Do runs one append. If ctx is cancelled first, Do returns an error and finished is false. The append may then
// still be in progress, so do not read its result.
func (c *Combiner[C]) Do(ctx context.Context, call C, size Size) (finished bool, err error) {
	own := &combinedCall[C]{ctx: ctx, call: call, size: size, done: make(chan struct{})}
	c.mu.Lock()
	if c.busy {
		c.waiting = append(c.waiting, own)
		c.mu.Unlock()
		return c.wait(own)
	}
	c.busy = true
	c.mu.Unlock()
	err = c.Run(ctx, []C{call})
	c.runWaiting()
	return true, err
}

func (c *Combiner[C]) runWaiting() {
	c.mu.Lock()
	c.busy = len(c.waiting) > 0
	busy := c.busy
	c.mu.Unlock()
	if !busy {
		return
	}
	c.Life.Go(func() {
		for calls := c.takeWaiting(); len(calls) > 0; calls = c.takeWaiting() {
			c.runTogether(calls)
			// Yield, so that callers that have just been answered can add their next append to the next batch.
			runtime.Gosched()
		}
	})
}

// takeWaiting removes the next batch from the queue. If the queue is empty, it marks the combiner as idle, so that the
// next append runs on its caller's goroutine.
func (c *Combiner[C]) takeWaiting() []*combinedCall[C] {
	c.mu.Lock()
	defer c.mu.Unlock()
	var total Size
	n := 0
	for _, call := range c.waiting {
		total.Events += call.size.Events
		total.Bytes += call.size.Bytes
		if n > 0 && (total.Events > maxCombinedEvents || total.Bytes > maxCombinedBytes) {
			break
		}
		n++
	}
	calls := c.waiting[:n:n]
	c.waiting = c.waiting[n:]
	if n == 0 {
		c.busy = false
		c.waiting = nil
	}
	return calls
}

func (c *Combiner[C]) runTogether(calls []*combinedCall[C]) {
	ctx, stop := c.untilAllLeave(calls)
	all := make([]C, len(calls))
	for i := range calls {
		all[i] = calls[i].call
	}
	err := c.Run(ctx, all)
	stop()
	if len(calls) > 1 && isRefusal(err) {
		for i := range calls {
			c.runTogether(calls[i : i+1])
		}
		return
	}
	for _, call := range calls {
		call.err = err
		close(call.done)
	}
}

// isRefusal reports whether an error means that nothing was stored, and that a single call in the batch may be to
// blame.
func isRefusal(err error) bool {
	return errors.Is(err, rheo.ErrRefused) || errors.Is(err, rheo.ErrInvalid) || errors.Is(err, rheo.ErrConflict)
}

// untilAllLeave returns a context that is cancelled once no caller is waiting for the result.
func (c *Combiner[C]) untilAllLeave(calls []*combinedCall[C]) (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(calls[0].ctx))
	left := len(calls)
	leave := func() {
		left--
		if left == 0 {
			cancel()
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, call := range calls {
		call.onLeave = leave
		if call.hasLeft {
			leave()
		}
	}
	return ctx, cancel
}

// wait withdraws a call that is still queued when its context is cancelled. If the call is already running by then, its
// outcome is unknown.
func (c *Combiner[C]) wait(call *combinedCall[C]) (finished bool, err error) {
	select {
	case <-call.done:
		return true, call.err
	case <-call.ctx.Done():
	}
	select {
	case <-call.done: // prefer the result if both are ready
		return true, call.err
	default:
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, waiting := range c.waiting {
		if waiting == call {
			c.waiting = append(c.waiting[:i:i], c.waiting[i+1:]...)
			return false, call.ctx.Err()
		}
	}
	call.hasLeft = true
	if call.onLeave != nil {
		call.onLeave()
	}
	return false, fmt.Errorf("%w: the context ended during the append: %w", rheo.ErrAmbiguous, call.ctx.Err())
}
