package maintenance

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/internal/timeline"
)

// This task adds a sample to each active group's timeline once a minute, from which tools show the group's trend.
// Delivery never depends on timelines, and an idle group should cost no writes.

// TimelineFailure is the message that is logged when a timeline cannot be saved.
const TimelineFailure = "cannot save the timeline of a group, so tools may lack its trend and its last drain"

func recordTimelines(ctx context.Context, c *Config) {
	failures := FailureLog{Logger: c.Logger, Message: TimelineFailure}
	// Take the first sample early, so that even a process in a crash loop records something.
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

// needsSample reports whether a group may have something new to record. The argument last is the group's timeline from
// a minute ago, or nil.
func needsSample(r *consumer.Run, last *timeline.Timeline) bool {
	if r.IsDrain() { // a short drain writes its timeline only when it ends
		return time.Since(r.Activity.StartedAt) >= 2*timeline.Interval
	}
	report := r.ReportActivity()
	hasBacklog := last != nil && last.LastSample().Unfinished > 0
	return report.IsAtWork() || hasBacklog && time.Since(report.LastCall()) < time.Hour
}
