package rheo

import (
	"errors"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
)

// ErrGivenUp is the cause of a handler's context if somebody has called [Group.GiveUpInFlight] for its event. It always comes together with
// [ErrStaleLease]. Test for it if work that is cancelled must be cleaned up:
//
//	if errors.Is(context.Cause(ctx), rheo.ErrGivenUp) {
//		removePartialFile()
//	}
var ErrGivenUp = store.ErrGivenUp

// reasonGivenUp is the reason of a dead letter that a person has made.
const reasonGivenUp = "given up by hand"

// A process learns from a renewal that an event was given up. A renewal can be a long time away, so the renewer also looks every slowRenewInterval
// for a handler that has worked for slowHandlerTime, and then renews early. That is at most 4.5s after an event was given up, and quick
// handlers cause no further calls.
const (
	slowRenewInterval = 4 * time.Second
	slowHandlerTime   = 500 * time.Millisecond
)

func (r *run) hasSlowHandler() bool {
	return slices.ContainsFunc(r.leases.list(), func(l *heldLease) bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.state == working && time.Since(l.begun) >= slowHandlerTime
	})
}

// stopGivenUp ends the context of the handler whose event was given up. The run keeps the lease until the handler has returned. If no handler
// has begun, it releases the event, and the store makes a dead letter of it.
func (r *run) stopGivenUp(l *heldLease, cause error) {
	r.settler.releaseUnstarted([]*heldLease{l})
	l.endContexts(cause)
}

// givenUpError returns nil unless the run knows that the event was given up.
func (l *heldLease) givenUpError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if errors.Is(l.cause, ErrGivenUp) {
		return l.cause
	}
	return nil
}

// mustRelease reports whether the store has refused a settlement but keeps the lease, until the run releases the event.
func mustRelease(err error) bool {
	return errors.Is(err, store.ErrEarlierOpen) || errors.Is(err, ErrGivenUp)
}
