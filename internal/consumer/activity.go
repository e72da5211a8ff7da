package consumer

import (
	"time"

	"github.com/rheo-go/rheo/internal/consumer/activity"
)

// This file describes a run for the heartbeat of its process. Any goroutine may call these methods.

// ReportActivity returns what the handlers have done lately, and do now.
func (r *Run) ReportActivity() *activity.Report {
	report := r.Activity.Report(r.leases.List())
	report.StoreLatency = r.calls.callTime.AverageCall()
	return report
}

// IsDrain reports whether the run ends by itself.
func (r *Run) IsDrain() bool { return r.drain != nil }

// CallInterval returns the time between two events under ConsumerOptions.RateLimit, or 0 without that limit.
func (r *Run) CallInterval() time.Duration {
	if r.rateLimit <= 0 {
		return 0
	}
	return time.Duration(float64(time.Second) / r.rateLimit)
}

// HasWorked reports whether a fetch has succeeded.
func (r *Run) HasWorked() bool { return r.hasWorked.Load() }
