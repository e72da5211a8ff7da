package maintenance

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/internal/timeline"
)

// This task decides when the timeline of a group gets a sample, from which tools show its trend. Package timeline has
// the format, and the client saves it. No delivery depends on it, and an idle group should cost no write.

// TimelineFailure is the message for the log.
const TimelineFailure = "cannot save the timeline of a group, so tools may lack its trend and its last drain"

// recordTimelines has a sample saved each minute, for the groups that may have news.
func recordTimelines(ctx context.Context, c *Config) {
	failures := FailureLog{Logger: c.Logger, Message: TimelineFailure}
	// The first sample comes early, so that a process that keeps crashing leaves some.
	timer := time.NewTimer(heartbeat.Interval + time.Second)
	defer timer.Stop()
	var last timeline.Set
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		runs := slices.DeleteFunc(c.Client.ListRuns(), func(r *consumer.Run) bool { return !needsSample(r, last[r.Name]) })
		_ = c.callStore(ctx, &failures, func(ctx context.Context) (err error) {
			last, err = c.Client.SaveSamples(ctx, runs)
			return err
		})
		timer.Reset(timeline.Interval)
	}
}

// needsSample reports whether a group may have news. Last is its timeline of a minute ago, or nil.
func needsSample(r *consumer.Run, last *timeline.Timeline) bool {
	if r.IsDrain() { // a short one writes only at its end
		return time.Since(r.Activity.StartedAt) >= 2*timeline.Interval
	}
	report := r.ReportActivity()
	hasBacklog := last != nil && last.LastSample().Unfinished > 0
	return report.IsAtWork() || hasBacklog && time.Since(report.LastCall()) < time.Hour
}
