package consumer

import (
	"time"

	"github.com/rheo-go/rheo/internal/consumer/reasons"
	"github.com/rheo-go/rheo/internal/timing"
)

// The fetch loop tells its schedule how each fetch went, and asks it whether to wait before the next one. The first
// matching rule applies:
//
//	rule      after                                              the wait ends with
//	backoff   a failed fetch, or while no handler succeeds       a timer
//	spacing   a fetch from a ledger that other processes share   a timer
//	rate      events under ConsumerOptions.RateLimit             a timer
//	idle      a fetch that left nothing                          a notification, a due retry, or the next poll
//
// Notifications can be lost, so every wait must have an end time (TestWithoutHints). With Config.IsPolled, pollInterval
// is a whole day, and the poller in package maintenance wakes an idle loop instead.

// schedule decides when a run may fetch next. It has no lock and does no I/O.
type schedule struct {
	backoff waitFor // the backoff or the spacing, whichever was set last
	pace    *timing.Pace
	rate    rateLimit

	isIdle       bool
	idleReason   reasons.Reason
	checkedAt    time.Time // start of the fetch that made us idle, which saw all retries due by then
	pollAt       time.Time // next poll, if idle
	pollInterval time.Duration
	retries      *retries
	failures     *failures
}

// findWait returns what to wait for, or nil if it is time to fetch. It also ends the idle state when that wait is over.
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

// becomeIdle makes the loop wait for events that the last fetch couldn't have seen.
func (s *schedule) becomeIdle(fetchBegan time.Time, reason reasons.Reason) {
	s.isIdle = true
	s.idleReason = reason
	s.checkedAt = fetchBegan
	s.pollAt = time.Now().Add(s.pollInterval)
}

// endIdle records that the store may have events.
func (s *schedule) endIdle() { s.isIdle = false }
