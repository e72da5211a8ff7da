package rheo

import (
	"context"
	"testing"
)

// endingContext has ended. It calls done when somebody asks for its channel.
type endingContext struct {
	context.Context //nolint:containedctx // it is a context
	done            func()
}

func (c endingContext) Done() <-chan struct{} {
	c.done()
	return c.Context.Done()
}

// If a caller gets events in the moment in which its context ends, Receive returns them, because nobody else would settle them.
func TestReceiveAtTheLastMoment(t *testing.T) {
	t.Parallel()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	r := &receiverRun{run: &run{leases: newLeaseSet(1, nil)}}
	r.config.Store(&GroupConfig{})
	for range 100 {
		l := &heldLease{}
		ctx := endingContext{ended, func() { r.passToCallers([]*heldLease{l}) }}
		if received, err := r.receive(ctx, 1); err != nil || len(received) != 1 || received[0] != l {
			t.Fatalf("%v, %v", received, err)
		}
	}
	if _, err := r.receive(ended, 1); err == nil || len(r.requests) != 0 {
		t.Errorf("a request without events: %v, %d left", err, len(r.requests))
	}
}
