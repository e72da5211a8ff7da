package consumer

import (
	"time"

	"github.com/rheo-go/rheo/internal/consumer/selective"
	"github.com/rheo-go/rheo/internal/timing"
)

// The client polls for all its idle runs together, to find what no notification announces. This file says which runs
// need the next poll. A run with a filter also relies on polls to skip the events that it does not want.

const (
	// longestPoll is how long a run that ignores notifications may take to notice other work, such as a replay.
	// If it took longer, it would miss the retries that other processes hand over.
	longestPoll = minHeadStart
	// maxPollsPerSkip keeps that time short for users who have chosen a short poll interval.
	maxPollsPerSkip = 3
)

// subscribe lets the run ignore notifications about events that its filter excludes. It then relies on its polls to
// skip those events and to find replayed ones, so subscribe returns nil if polls are rare.
func (r *Run) subscribe() *selective.Subscription {
	s := r.Client.store
	if r.drain != nil || s.Capabilities().NotifiesByType || PollInterval(s) > longestPoll {
		return nil
	}
	return r.Client.streams.Subscribe(r.Name.Stream, r.Group, r.wakeups.plans)
}

// SkipNow makes a run with a filter fetch, for a caller that waits until the group has skipped an event.
func (r *Run) SkipNow() {
	if r.hasFilter() {
		timing.TrySend(r.wakeups.events)
	}
}

func (r *Run) hasFilter() bool {
	config := r.config.Load()
	return config != nil && len(config.Filter.Where) > 0
}

// maySitOutPolls reports whether a run of this group can go for longestPoll without a poll; see postponePoll.
func (r *Run) maySitOutPolls() bool {
	return r.hasFilter() && !r.Client.store.Capabilities().NotifiesByType
}

// postponePoll delays the run's next poll after a successful fetch, which has seen all that a poll would. So a busy run
// needs no polls (TestBusyGroupIsNotPolled). A run that only skips events sits out further ones, because each skip costs
// a write in every partition (TestSkipsAreLargerWithMorePartitions).
//
// A notification for which the run finds nothing postpones no poll. It may be about a retry that a peer has just handed
// over, which only the next poll will find (TestEmptyFetchDoesNotPostponePoll).
func (r *Run) postponePoll(fetchBegan time.Time, leased int, skipped int64) {
	wantsNotifications := r.subscription.WantsNotifications()
	if leased == 0 && skipped == 0 && wantsNotifications {
		return
	}
	interval := PollInterval(r.Client.store)
	delay := interval / 4 // an idle run is polled at most this much later than usual
	if leased == 0 && !wantsNotifications {
		pollsPerSkip := min(r.partitionCount, maxPollsPerSkip)
		delay += time.Duration(pollsPerSkip-1) * interval
	}
	delay = min(delay, longestPoll-interval) // the next poll can come a whole interval later
	until := fetchBegan.Add(delay)
	r.noPollUntil.Store(&until)
}

// NeedsPoll reports whether the client's poll should look for events of this run.
func (r *Run) NeedsPoll() bool {
	until := r.noPollUntil.Load()
	isPostponed := until != nil && !time.Now().After(*until)
	isFailing := r.Health.Status(nil).Err != nil // only a poll clears some errors; see recordPoll
	return r.wakeups.isIdle.Load() && (isFailing || !isPostponed)
}
