package storekit

import (
	"context"
	"fmt"
)

// A call that waits for a sync.Mutex cannot be cancelled. If the holder waits for a database that hangs, all callers
// would miss their deadlines. This mutex is a channel, so that waiting can end with the context.

// Mutex is an in-process lock whose Lock method honours context cancellation, which makes it safe to hold during a
// database call.
type Mutex chan struct{}

// NewMutex returns a mutex that is not locked.
func NewMutex() Mutex { return make(Mutex, 1) }

// Lock acquires the mutex, or returns the context's error if ctx is cancelled first.
func (m Mutex) Lock(ctx context.Context) error {
	if m.TryLock() {
		return nil
	}
	select {
	case m <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the context ended while another call used the same partition: %w", ctx.Err())
	}
}

// TryLock locks the mutex if it is free, and reports whether it was.
func (m Mutex) TryLock() bool {
	select {
	case m <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock frees the mutex.
func (m Mutex) Unlock() { <-m }
