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

// Health tells a health endpoint whether a consumer or a receiver (a pull consumer) works. It has an error while the last store call of some
// kind has failed, or while the consumer does not run. One Health serves all runs, each from a start to a stop, and any goroutine may use it.
//
// Only a later call of the same kind clears an error. So a new kind of call needs a way to be cleared in a consumer
// that has become idle, as in recordPoll (TestHealthOfIdleConsumer). A drain does not end while Health has an error.

var (
	errNotRunning = fmt.Errorf("%w: it is not running", errkind.ErrClosed)
	errStarting   = fmt.Errorf("%w: it has just started and is waiting for the store", errkind.ErrUnavailable)
)

// callKind says why a run calls the store. A store can fail for one kind only: a read-only database answers a fetch that finds nothing.
type callKind int

const (
	fetchCall  callKind = iota // leases events, or describes the group
	settleCall                 // stores the outcomes of events, such as acknowledgements
	renewCall                  // extends leases
	pollCall                   // only asks whether events are due
	limitCall                  // reads the group's limits
	placeCall                  // leases places under MaxConcurrent
	callKinds                  // their number
)

// Health remembers whether the last call of each kind succeeded.
type Health struct {
	demand atomic.Pointer[demand] // sizes the fetches of a consumer's last run; here it only supplies HandlerTime

	mu    sync.Mutex
	errs  [callKinds]error
	since time.Time // when it has last changed between healthy and failing
}

// NewHealth returns the health of a consumer or receiver that does not run.
func NewHealth() *Health {
	return &Health{errs: [callKinds]error{fetchCall: errNotRunning}, since: time.Now()}
}

func (h *Health) set(kind callKind, err error) {
	if errors.Is(err, errkind.ErrBusy) { // the store works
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

// replaceErrors sets all errors. The caller holds the lock.
func (h *Health) replaceErrors(errs [callKinds]error) {
	wasHealthy := cmp.Or(h.errs[:]...) == nil
	isHealthy := cmp.Or(errs[:]...) == nil
	if isHealthy != wasHealthy {
		h.since = time.Now()
	}
	h.errs = errs
}

// setStopped notes that the consumer or receiver does not run any more. Failure is why, or nil if it was asked to stop.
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
	HandlerTime time.Duration // how long the handlers have recently worked on one event
}

// Status describes a consumer or receiver. Pass its current run, or nil if it does not run.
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
		if errors.Is(err, dbpool.ErrFull) { // a full connection pool is the cause of the other errors
			s.Err = err
		}
	}
	s.Since = h.since
	return s
}

// HasFoundGroup reports whether the run has ever read the settings of its group.
func (r *Run) HasFoundGroup() bool { return r.config.Load() != nil }

// recordPoll notes whether the store has answered a poll for events. A fetch with events counts as such an answer.
func (r *Run) recordPoll(ctx context.Context, err error) {
	switch {
	case r.isStopping(): // its health is final
	case err != nil:
		r.Health.set(pollCall, err)
		r.polls.recordFailure(ctx, err)
	default:
		r.Health.set(pollCall, nil)
		r.polls.recordSuccess(ctx)
		if r.leases.Len() == 0 { // no settlement is left that could succeed
			r.Health.set(settleCall, nil)
		}
	}
}
