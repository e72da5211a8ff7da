package jobs

import (
	"context"
	"slices"
	"sync"
)

// If every job started and saved on its own, a hundred workers would make two hundred commits, each of which waits for
// the disk. Instead, one of the waiting callers writes for all the others (group commit). sqlite.go and postgres.go do
// that in different ways.

// combiner collects requests of type R. It has no goroutine of its own.
type combiner[R any] struct {
	// writeAll calls take at most once, and writes the requests that it returns. Its context is that of one caller, so it
	// must not cancel anything after the call of take.
	writeAll func(ctx context.Context, take func() []R) error
	turn     chan struct{} // full while a caller is writing for the others

	mu      sync.Mutex
	waiting []*call[R]
}

type call[R any] struct {
	request R
	result  chan error
}

func newCombiner[R any](writeAll func(context.Context, func() []R) error) *combiner[R] {
	return &combiner[R]{writeAll: writeAll, turn: make(chan struct{}, 1)}
}

// write returns the error of the writeAll that has taken the request.
func (c *combiner[R]) write(ctx context.Context, request R) error {
	own := &call[R]{request: request, result: make(chan error, 1)}
	c.mu.Lock()
	c.waiting = append(c.waiting, own)
	c.mu.Unlock()

	var err error
	select {
	case err = <-own.result:
		return err
	case <-ctx.Done():
		err = ctx.Err()
	case c.turn <- struct{}{}:
		if len(own.result) == 0 {
			err = c.writeWaiting(ctx)
		}
		<-c.turn
	}
	if c.withdraw(own) {
		return err
	}
	return <-own.result
}

// withdraw reports whether the call had yet to be taken.
func (c *combiner[R]) withdraw(own *call[R]) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.Index(c.waiting, own)
	if i >= 0 {
		c.waiting = slices.Delete(c.waiting, i, i+1)
	}
	return i >= 0
}

func (c *combiner[R]) writeWaiting(ctx context.Context) error {
	var calls []*call[R]
	err := c.writeAll(ctx, func() (requests []R) {
		c.mu.Lock()
		defer c.mu.Unlock()
		calls = c.waiting
		c.waiting = nil
		for _, taken := range calls {
			requests = append(requests, taken.request)
		}
		return requests
	})
	for _, taken := range calls {
		taken.result <- err
	}
	return err
}
