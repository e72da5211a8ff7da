package timing

import "time"

// Pace and package limiter size their work by the latency of the store; see fleet_test.go of consumertest. The limiter
// also adds the estimate to the time in which an event may begin, so too high an estimate allows a burst.

// RecentTime estimates how long a call takes. It rises at once, because a queue grows fast, and it falls slowly. Its user must lock it.
type RecentTime struct {
	Estimate time.Duration
	last     time.Duration // what the last call took
}

// Add takes the time of one call.
func (t *RecentTime) Add(took time.Duration) {
	confirmed := min(took, t.last)   // two calls in a row were so slow
	sample := max(confirmed, took/2) // a single slow call may be chance, so it counts half
	t.last = took
	if sample >= t.Estimate {
		t.Estimate = sample
		return
	}
	t.Estimate -= (t.Estimate - sample) / 4 // a moving average, in which the new sample weighs a quarter
}
