package consumer

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/selective"
	"github.com/rheo-go/rheo/internal/timing"
)

// The client polls for all its idle runs together, to find events that no notification announced. A run with a filter
// also relies on these polls to skip the events that it doesn't want.

// longestPoll is the longest poll interval at which a run still relies on polls to find work promptly.
const longestPoll = 3 * time.Second

// subscribe lets the run ignore notifications about events that its filter excludes. The run then depends on polls to
// skip those events and to find replayed ones, so subscribe returns nil if polls are rare.
func (r *Run) subscribe() *selective.Subscription {
	s := r.Client.store
	if r.drain != nil || s.Capabilities().NotifiesByType || PollInterval(s) > longestPoll {
		return nil
	}
	return r.Client.streams.Subscribe(r.Name.Stream, r.Group, r.wakeups.plans)
}

// TakeReadCounts returns how often the client has read each stream for its selective groups since the last call.
func (c *Client) TakeReadCounts() map[string]int { return c.streams.TakeReadCounts() }

// NeedsPoll reports whether the client's poll should include this run.
func (r *Run) NeedsPoll() bool { return r.wakeups.isIdle.Load() }

// Polled receives the result of the client's poll, and wakes the fetch loop if events are due.
func (r *Run) Polled(ctx context.Context, isDue bool, err error) {
	r.recordPoll(ctx, err)
	now := time.Now()
	if r.failures.delayPoll(now).After(now) {
		return
	}
	if err != nil || isDue { // after an error, a fetch may still work, or reveal that the error is fatal
		timing.TrySend(r.wakeups.events)
	}
}
