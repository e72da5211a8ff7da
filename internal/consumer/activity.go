package consumer

import (
	"time"

	"github.com/rheo-go/rheo/internal/consumer/activity"
)

// These methods describe a run for its process's heartbeat. Any goroutine may call them.

// ReportActivity describes the handlers' recent and running calls.
func (r *Run) ReportActivity() *activity.Report {
	report := r.Activity.Report(r.leases.List())
	report.StoreLatency = r.calls.callTime.AverageCall()
	return report
}

// IsDisplaced reports whether the jobs of other priorities are using the handlers that the run could get.
func (r *Run) IsDisplaced() bool { return r.class.isDisplaced() }

// IsBusy reports whether the run is displaced, or has no free handler and a call that is taking longer than a second.
func (r *Run) IsBusy() bool {
	if r.IsDisplaced() {
		return true
	}
	leases := r.leases.List()
	if len(leases) < r.Concurrency {
		return false
	}
	report := r.Activity.Report(leases)
	return report.Running >= int64(r.Concurrency) && report.OldestCall > time.Second
}

// IsDrain reports whether the run ends by itself.
func (r *Run) IsDrain() bool { return r.drain != nil }

// CallLimit returns the longest time that one of the run's current calls may take before it counts as hanging.
func (r *Run) CallLimit() time.Duration { return r.Activity.LongestCallLimit(r.leases.List()) }

// CallInterval returns the time between events under ConsumerOptions.RateLimit, or 0 if that isn't set.
func (r *Run) CallInterval() time.Duration {
	if r.rateLimit <= 0 {
		return 0
	}
	return time.Duration(float64(time.Second) / r.rateLimit)
}

// HasWorked reports whether any fetch has succeeded.
func (r *Run) HasWorked() bool { return r.hasWorked.Load() }
