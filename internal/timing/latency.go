package timing

import "time"

// RecentTime estimates a call's latency. The estimate rises quickly, as queues do, and falls slowly. The limiter
// extends its permits by it, so an overestimate allows a burst. It is not safe for concurrent use.
type RecentTime struct {
	Estimate time.Duration
	last     time.Duration
}

// Add records the duration of one call.
func (t *RecentTime) Add(took time.Duration) {
	confirmed := min(took, t.last)   // two consecutive calls took at least this long
	sample := max(confirmed, took/2) // a single slow call may be an outlier, so it counts half
	t.last = took
	if sample >= t.Estimate {
		t.Estimate = sample
		return
	}
	t.Estimate -= (t.Estimate - sample) / 4
}
