package storeparts

import (
	"context"
	"fmt"
)

// A sync.Mutex would not do here: if its holder were stuck on an unresponsive database, every waiter would miss its
// deadline.

// Mutex is an in-process lock whose Lock method honours context cancellation, which makes it safe to hold during a
// database call.
type Mutex chan struct{}

// NewMutex returns an unlocked mutex.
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

// TryLock acquires the mutex if it is free, and reports whether it succeeded.
func (m Mutex) TryLock() bool {
	select {
	case m <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock releases the mutex.
func (m Mutex) Unlock() { <-m }
