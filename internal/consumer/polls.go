package consumer

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/selective"
	"github.com/rheo-go/rheo/internal/timing"
)

// The client polls for all its idle runs together, to find the events that no notification announces. A run with a
// filter also relies on those polls to skip the events that it does not want.

// longestPoll is the longest poll interval at which a run still counts on polls to find work promptly.
const longestPoll = 3 * time.Second

// subscribe lets the run ignore notifications about events that its filter excludes. It then relies on its polls to
// skip those events and to find replayed ones, so subscribe returns nil if polls are rare.
func (r *Run) subscribe() *selective.Subscription {
	s := r.Client.store
	if r.drain != nil || s.Capabilities().NotifiesByType || PollInterval(s) > longestPoll {
		return nil
	}
	return r.Client.streams.Subscribe(r.Name.Stream, r.Group, r.wakeups.plans)
}

// NeedsPoll reports whether the client's poll should look for events of this run.
func (r *Run) NeedsPoll() bool { return r.wakeups.isIdle.Load() }

// Polled takes the result of the client's poll, and wakes the fetch loop if events are due.
func (r *Run) Polled(ctx context.Context, isDue bool, err error) {
	r.recordPoll(ctx, err)
	now := time.Now()
	if r.failures.delayPoll(now).After(now) {
		return
	}
	if err != nil || isDue { // after an error, a fetch may still work, or show that the run must end
		timing.TrySend(r.wakeups.events)
	}
}
