package rheo

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/maintenance"
	"github.com/rheo-go/rheo/internal/timeline"
	"github.com/rheo-go/rheo/store"
)

// This file extends the timelines of the groups that this process consumes, with one sample per minute and an entry for
// each drain. It makes the same few store calls for any number of groups, and no calls while they are all idle.

// recordDrain records a finished drain, even one without events, because that shows that the job is running. It reports
// whether the timeline could be read, which tells the caller that a final heartbeat is worth trying. The result is
// always false on a store without timelines.
func (c *Client) recordDrain(r *consumer.Run) (hasReachedStore bool) {
	// This counts towards the 17-second shutdown that Drain and docs/reference/deployment.md promise.
	const longestWait = 3 * time.Second
	ctx, cancel := context.WithTimeout(context.Background(), longestWait) //nolint:forbidigo // the context of the drain has ended
	defer cancel()
	isDue := func(t *timeline.Timeline, now time.Time) bool { return !t.HasDrainNear(describeDrain(r, now, 0)) }
	stored, err := c.saveSamples(ctx, []*consumer.Run{r}, isDue)
	if err != nil && !c.consumers.HasOutage() && !errors.Is(err, ErrNotFound) {
		groupOf(r).newLogger().WarnContext(ctx, maintenance.TimelineFailure, "error", err)
	}
	return stored != nil
}

// saveSamples adds a sample for each group that is due and has something new to record. It returns the timelines of all
// the runs even if a later step fails, or nil if it could not read them.
func (c *Client) saveSamples(
	ctx context.Context, runs []*consumer.Run, isDue func(*timeline.Timeline, time.Time) bool,
) (timeline.Set, error) {
	stored, now, err := timeline.Read(ctx, c.store, maintenance.GroupsOf(runs))
	if keepsNoTimelines(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	readAt := time.Now()
	due := make(map[store.GroupName]*consumer.Run)
	for _, r := range runs {
		if isDue(stored[r.Name], now) {
			due[r.Name] = r
		}
	}
	infos, err := c.describeNamedGroups(store.AllowPending(ctx), slices.Collect(maps.Keys(due)))
	if err != nil {
		return stored, err
	}
	now = now.Add(time.Since(readAt))
	changed := make(timeline.Set)
	for i := range infos {
		info := &infos[i]
		r := due[store.GroupName{Stream: info.Stream, Group: info.Name}]
		if r != nil && c.addSample(stored.Find(r.Name, info.ID), info, r, now) {
			changed[r.Name] = stored[r.Name]
		}
	}
	return stored, changed.Write(ctx, c.store, now)
}

// describeNamedGroups omits deleted groups, and may include other groups of the same streams.
func (c *Client) describeNamedGroups(ctx context.Context, names []store.GroupName) (infos []GroupInfo, err error) {
	var streams, groups []string
	for _, name := range names {
		streams = append(streams, name.Stream)
		groups = append(groups, name.Group)
	}
	streams = slices.Compact(slices.Sorted(slices.Values(streams)))
	askedAt := time.Now()
	if len(streams) == 1 {
		infos, err = c.store.Groups(ctx, streams[0], groups...)
	} else if len(streams) > 1 {
		infos, err = c.store.GroupsOf(ctx, streams...)
	}
	if err != nil {
		return nil, err
	}
	return infos, c.addProcesses(ctx, infos, askedAt)
}

// addSample adds a sample to t, unless there is nothing new to record, and reports whether it did. The parameter now is
// the store's time.
func (c *Client) addSample(t *timeline.Timeline, info *GroupInfo, r *consumer.Run, now time.Time) bool {
	report := info.sumActivity()
	// Add this process's live activity, which is more recent than its last heartbeat.
	report.Add(r.ReportActivity().Encode(time.Now()).Decode(now))
	s := info.Sample(now)
	sample := timeline.Sample{
		At: now.UnixMilli(), Appended: s.Appended, Unfinished: s.Unfinished, InFlight: s.InFlight, Retrying: s.Retrying,
		IsPaused: s.IsPaused, HandlerTime: report.HandlerTime.Microseconds(), SuccessRate: s.SuccessRate,
	}
	if !r.IsDrain() && !t.HasNews(sample, report) {
		return false
	}
	t.AddSample(sample)
	t.AddActivity(report)
	if r.IsDrain() {
		drain := describeDrain(r, now, info.Unfinished)
		drain.WasRunning = slices.Contains(c.listRuns(), r)
		drain.Arrived = countArrivals(info, r.LogEndsAtStart())
		t.AddDrain(drain)
	} else {
		t.LastRun = sample.At
	}
	return true
}

// countArrivals returns how many events were appended after the given sequence number of each partition.
func countArrivals(info *GroupInfo, ends []int64) (events int64) {
	for i := range min(len(ends), len(info.Partitions)) {
		events += max(0, info.Partitions[i].Last-ends[i])
	}
	return events
}

func describeDrain(r *consumer.Run, now time.Time, left int64) timeline.Drain {
	done, failed := r.Activity.Totals()
	began := now.Add(-time.Since(r.Activity.StartedAt))
	return timeline.Drain{Began: began.UnixMilli(), Ended: now.UnixMilli(), Done: done, Failed: failed, Left: left}
}
