package storeparts

import (
	"context"
	"fmt"
	"sync"

	"github.com/rheo-go/rheo"
)

// Lifetime tracks a store from New to Close. It rejects calls after Close, and waits for background goroutines to
// exit. The zero value is ready to use, and it is safe for concurrent use.
type Lifetime struct {
	mu      sync.Mutex
	closed  bool
	ctx     context.Context //nolint:containedctx // the context of work that belongs to the store and to no call
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// Begin returns an error if the store is closed or ctx is cancelled. Call it at the start of every store method.
func (l *Lifetime) Begin(ctx context.Context) error {
	if l.Context().Err() != nil {
		return fmt.Errorf("%w: the store was closed", rheo.ErrClosed)
	}
	return ctx.Err()
}

// Context returns a context that is cancelled when the store is closed. Use it for background work.
func (l *Lifetime) Context() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.contextLocked()
}

func (l *Lifetime) contextLocked() context.Context {
	if l.ctx == nil {
		l.ctx, l.cancel = context.WithCancel(context.Background()) //nolint:forbidigo // there is no caller whose context this could be
	}
	return l.ctx
}

// Go runs f on a new goroutine that Close waits for. After Close, it runs f synchronously instead, because a caller
// may still be waiting for its result.
func (l *Lifetime) Go(f func()) {
	l.mu.Lock()
	closed := l.closed
	if !closed {
		l.running.Go(f)
	}
	l.mu.Unlock()
	if closed {
		f()
	}
}

// Close cancels the context and waits for the goroutines. It reports whether this was the first call.
func (l *Lifetime) Close() (first bool) {
	l.mu.Lock()
	first = !l.closed
	l.closed = true
	l.contextLocked()
	l.cancel()
	l.mu.Unlock()
	l.running.Wait()
	return first
}
