package consumer

import (
	"time"

	"github.com/rheo-go/rheo/internal/consumer/reasons"
	"github.com/rheo-go/rheo/internal/timing"
)

// The fetch loop (loop.go) tells its schedule how each fetch went, and asks it before the next one whether to wait. The first of these rules that
// applies decides:
//
//	rule      after                                              the wait ends with
//	backoff   a failed fetch, or while no handler succeeds       its time
//	spacing   a fetch from a ledger that other processes share   its time
//	rate      events under ConsumerOptions.RateLimit             its time
//	idle      a fetch that has left nothing                      a notification, a due retry, or the next poll
//
// A notification may be lost, so each wait must have a time at which it ends (TestWithoutHints). The schedule has no lock and does no I/O.
// With Config.IsPolled, pollInterval is a whole day, and the poller of package maintenance wakes an idle loop instead.

// schedule knows when a consumer may fetch next. A time in the past, such as the zero time, delays nothing.
type schedule struct {
	backoff waitFor // the backoff or the spacing; each overwrites the other
	pace    *timing.Pace
	rate    rateLimit

	isIdle       bool
	idleReason   reasons.Reason
	checkedAt    time.Time // when the fetch that made it idle began; that fetch has seen all retries that were due by then
	pollAt       time.Time // when it fetches at the latest, if it is idle
	pollInterval time.Duration
	retries      *retries
	failures     *failures
}

// findWait returns what to wait for, or nil if it is time to fetch. If the wait of an idle loop is over, it ends the idle state.
func (s *schedule) findWait() *waitFor {
	now := time.Now()
	if now.Before(s.backoff.until) {
		return &waitFor{reason: s.backoff.reason, until: s.backoff.until}
	}
	if now.Before(s.rate.nextFetch) {
		return &waitFor{reason: reasons.RateLimit, until: s.rate.nextFetch}
	}
	if s.isIdle {
		wait := waitFor{reason: s.idleReason, events: true, until: s.failures.delayPoll(s.pollAt)}
		nextRetry := s.retries.findNext(s.checkedAt)
		wait.endBy(nextRetry)
		if wait.reason == reasons.NoEvents && !nextRetry.IsZero() {
			wait.reason = reasons.NotDue
		}
		if now.Before(wait.until) {
			return &wait
		}
		s.endIdle()
	}
	return nil
}

// beginSpacing leaves the ledger to the other processes for a while.
func (s *schedule) beginSpacing(fetchBegan time.Time) {
	s.backoff = waitFor{reason: reasons.Contention, until: fetchBegan.Add(s.pace.ChooseSpacing())}
}

func (s *schedule) backOff(delay time.Duration, reason reasons.Reason) {
	s.backoff = waitFor{reason: reason, until: time.Now().Add(delay)}
}

// becomeIdle lets the loop wait until there may be events that were not there when the last fetch began.
func (s *schedule) becomeIdle(fetchBegan time.Time, reason reasons.Reason) {
	s.isIdle = true
	s.idleReason = reason
	s.checkedAt = fetchBegan
	s.pollAt = time.Now().Add(s.pollInterval)
}

// endIdle notes that the store may have events.
func (s *schedule) endIdle() { s.isIdle = false }
