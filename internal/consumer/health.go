package consumer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/errkind"
)

// Health reports an error while the last store call of any kind has failed, or while the consumer or receiver isn't
// running. One Health is reused across runs, and any goroutine may use it.
//
// Only a later call of the same kind clears an error, so a new kind of call needs some way to be cleared in an idle
// consumer, as in recordPoll (TestHealthOfIdleConsumer). A drain doesn't end while Health has an error.

var (
	errNotRunning = fmt.Errorf("%w: it is not running", errkind.ErrClosed)
	errStarting   = fmt.Errorf("%w: it has just started and is waiting for the store", errkind.ErrUnavailable)
)

// callKind distinguishes store calls that can fail independently. A read-only database, for example, still answers an
// empty fetch.
type callKind int

const (
	fetchCall  callKind = iota // leases events, or describes the group
	settleCall                 // stores outcomes
	renewCall                  // extends leases
	pollCall                   // asks whether events are due
	limitCall                  // reads the group's limits
	slotCall                   // leases concurrency slots
	callKinds                  // number of kinds
)

// Health remembers whether the last call of each kind succeeded.
type Health struct {
	demand atomic.Pointer[demand] // of the latest run, for Status.HandlerTime

	mu    sync.Mutex
	errs  [callKinds]error
	since time.Time // last change between healthy and failing
}

// NewHealth returns the health of a consumer or receiver that isn't running.
func NewHealth() *Health {
	return &Health{errs: [callKinds]error{fetchCall: errNotRunning}, since: time.Now()}
}

func (h *Health) set(kind callKind, err error) {
	if errors.Is(err, errkind.ErrBusy) { // contention doesn't make the store unhealthy
		err = nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	errs := h.errs
	errs[kind] = err
	h.replaceErrors(errs)
}

// reset makes err the only error. The next fetch replaces it.
func (h *Health) reset(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.replaceErrors([callKinds]error{fetchCall: err})
}

// replaceErrors requires h.mu.
func (h *Health) replaceErrors(errs [callKinds]error) {
	wasHealthy := cmp.Or(h.errs[:]...) == nil
	isHealthy := cmp.Or(errs[:]...) == nil
	if isHealthy != wasHealthy {
		h.since = time.Now()
	}
	h.errs = errs
}

// setStopped records that the run has ended. Failure is nil if it was asked to stop.
func (h *Health) setStopped(failure error) {
	if failure != nil {
		h.reset(fmt.Errorf("%w: %w", errNotRunning, failure))
		return
	}
	h.reset(errNotRunning)
}

// Status has the fields of rheo.Health that change.
type Status struct {
	Err         error
	Since       time.Time
	InFlight    int
	HandlerTime time.Duration // recent handler time per event
}

// Status describes a consumer or receiver. Pass its current run, or nil if it isn't running.
func (h *Health) Status(r *Run) (s Status) {
	if r != nil {
		s.InFlight = r.leases.Len()
	}
	if d := h.demand.Load(); d != nil && r != nil {
		s.HandlerTime = d.timePerEvent()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	s.Err = cmp.Or(h.errs[:]...)
	for _, err := range h.errs {
		if errors.Is(err, dbpool.ErrFull) { // a full connection pool explains the other errors
			s.Err = err
		}
	}
	s.Since = h.since
	return s
}

// HasFoundGroup reports whether the run has ever read its group's settings.
func (r *Run) HasFoundGroup() bool { return r.config.Load() != nil }

// recordPoll records the result of a poll. A fetch that returns events counts as a successful poll.
func (r *Run) recordPoll(ctx context.Context, err error) {
	switch {
	case r.isStopping(): // don't overwrite the final status
	case err != nil:
		r.Health.set(pollCall, err)
		r.polls.recordFailure(ctx, err)
	default:
		r.Health.set(pollCall, nil)
		r.polls.recordSuccess(ctx)
		if r.leases.Len() == 0 { // no settlement is left that could clear the error
			r.Health.set(settleCall, nil)
		}
	}
}
