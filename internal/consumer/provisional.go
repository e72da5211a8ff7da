package consumer

import (
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/internal/timing"
)

// Suppose that a deploy gives a group its first filter, and is rolled back. The old program names no filter, so its
// EnsureGroup changes nothing, and the group would skip events that the program handles. A first filter without a
// Revision is therefore provisional, and follows the running processes:
//
//	a process with a filter      a run whose program has none
//	is running                   fetches as usual
//	has run in the last minute   doesn't fetch, because it may be a canary that is restarting
//	has not                      lifts the filter
//
// A fetch during that minute would skip events, and a replay could only deliver them out of order. A canary that keeps
// crashing must not stall the group, though, so a run waits only once an hour, and otherwise lifts the filter at once. If
// a run whose program has a filter finds it lifted, for example because its process was slow to start, it restores the
// filter.

// Dispute says how the stored filter differs from what the run's program has asked for.
type Dispute int

// The disputes.
const (
	NoDispute      Dispute = iota
	WantsNoFilter          // the filter is provisional, and the program has none
	WantsOwnFilter         // the filter was lifted, and the program has one
)

// FilterUse describes the processes whose program has a filter.
type FilterUse struct {
	IsInUse   bool          // one of them is running
	UnusedFor time.Duration // since one was last seen
}

const (
	// liftTime is how long a run waits for a provisional filter to be used again.
	liftTime = time.Minute
	// liftWaitInterval is the least time between the starts of two such waits.
	liftWaitInterval = time.Hour
	// filterCheckInterval limits how often a run reads the heartbeats while the filter is in use. For that long after the
	// last process with a filter has stopped, the group may still skip events.
	filterCheckInterval = 2 * time.Second
)

// filterCheck is the result of followFilter.
type filterCheck struct {
	mustWait   bool      // the run must not fetch
	validUntil time.Time // when a busy loop checks again
	wakeAt     time.Time // when a waiting loop checks again; zero if it need not
}

// followFilter applies the rule above. Only the fetch loop may call it.
func (r *Run) followFilter(ctx context.Context) filterCheck {
	const retryTime = time.Second
	if r.config.Load().Filter.Dispute == NoDispute {
		return filterCheck{}
	}
	began := time.Now()
	if began.Before(r.filterCheck.validUntil) {
		return r.filterCheck
	}
	mustWait, err := r.resolveDispute(ctx)
	isTransient := errors.Is(err, errkind.ErrUnavailable) || errors.Is(err, errkind.ErrAmbiguous) || errors.Is(err, context.DeadlineExceeded)
	now := time.Now()
	switch {
	case mustWait, isTransient:
		r.filterCheck = filterCheck{mustWait: true, validUntil: now.Add(retryTime)}
		r.filterCheck.wakeAt = r.filterCheck.validUntil
	case err != nil: // waiting won't help, for example with a missing privilege
		r.filterCheck = filterCheck{validUntil: now.Add(refreshInterval)}
	default: // use at most a tenth of the loop's time
		r.filterCheck = filterCheck{validUntil: began.Add(max(10*now.Sub(began), filterCheckInterval))}
		r.filterCheck.wakeAt = timing.Later(r.filterCheck.validUntil, now.Add(heartbeat.Interval))
	}
	if err != nil && !r.isStopping() {
		r.report.warnOfDispute(ctx, err)
	}
	return r.filterCheck
}

func (r *Run) resolveDispute(ctx context.Context) (mustWait bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, timing.MaxCallTime)
	defer cancel()
	if r.config.Load().Filter.Dispute == WantsNoFilter {
		use, err := r.Group.FindFilterUse(ctx)
		if err != nil || use.IsInUse {
			return false, err
		}
		if err := r.refreshFilter(ctx); err != nil {
			return false, err
		}
		// A process stores its filter before it saves its first heartbeat.
		stored := r.config.Load().Filter
		wasJustUsed := min(use.UnusedFor, time.Since(stored.ChangedAt).Abs()) < liftTime
		if stored.Dispute == WantsNoFilter && wasJustUsed && r.waitsForFilter(ctx) {
			return true, nil
		}
	}
	if err := r.Group.EndDispute(ctx); err != nil {
		return false, err
	}
	timing.TrySend(r.wakeups.events)
	return false, r.refreshFilter(ctx)
}

// waitsForFilter begins a wait unless the run has recently had one, and reports whether a wait is under way.
func (r *Run) waitsForFilter(ctx context.Context) bool {
	if time.Since(r.filterWaitAt) >= liftWaitInterval {
		r.filterWaitAt = time.Now()
		r.report.logger.WarnContext(ctx, "not fetching for up to a minute, because this program lacks the group's first filter; "+
			"the filter will be removed unless a process that has it starts")
	}
	return time.Since(r.filterWaitAt) < liftTime
}

// noteSkipped rereads the filter if the store has skipped events although the run knows of none. Otherwise the run
// could go on skipping for a minute after a deploy that has failed at once.
func (r *Run) noteSkipped(ctx context.Context) {
	const maxFilterAge = 2 * time.Second // stores also skip erased events
	if len(r.config.Load().Filter.Where) == 0 && time.Since(r.filterReadAt) > maxFilterAge {
		_ = r.refreshFilter(ctx) // the next fetch that skips events tries again
	}
}
