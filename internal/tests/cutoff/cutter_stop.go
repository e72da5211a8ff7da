package cutoff

import (
	"context"
	"sync/atomic"

	"github.com/rheo-go/rheo/observe"
)

// A breakpoint suspends a call before one of its commands, so that another call can run at that point.
type breakpoint struct {
	left    atomic.Int64 // commands left until the breakpoint
	resumed chan struct{}
}

// StopAt implements [Stopper].
func (c *Cutter) StopAt(_ context.Context, n int) error {
	b := &breakpoint{resumed: make(chan struct{})}
	b.left.Store(int64(n))
	c.breakpoint.Store(b)
	return nil
}

// IsStopped implements [Stopper].
func (c *Cutter) IsStopped(context.Context) (bool, error) {
	return c.breakpoint.Load().left.Load() <= 0, nil
}

// Resume implements [Stopper].
func (c *Cutter) Resume(context.Context) error {
	close(c.breakpoint.Swap(nil).resumed)
	return nil
}

func (c *Cutter) passBreakpoint() {
	b := c.breakpoint.Load()
	if b != nil && b.left.Add(-1) == 0 {
		<-b.resumed
	}
}

// CallCounter is an observer that counts each of a client's store calls as one command. Use it for a store that has no
// commands of its own.
type CallCounter struct{ Cutter *Cutter }

// Start counts a command.
func (c CallCounter) Start(ctx context.Context, _ observe.Operation) context.Context {
	c.Cutter.BeforeCommand()
	return ctx
}

// End does nothing.
func (CallCounter) End(context.Context, observe.Operation, observe.Result) {}

// Notice does nothing.
func (CallCounter) Notice(context.Context, observe.Notice) {}
