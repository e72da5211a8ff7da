package rheo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/consumer/activity"
	"github.com/rheo-go/rheo/internal/maintenance"
	"github.com/rheo-go/rheo/internal/timeline"
	"github.com/rheo-go/rheo/store"
)

// A GroupInfo shows where a group is now, and a timeline shows how it got there.

// Timeline is a group's recent history, as recorded by its consumers. Times are converted to this process's clock.
type Timeline struct {
	// Samples covers roughly the last hour in which the group was active, oldest first. There is one sample per
	// minute, and none while the group is idle or has no consumer.
	Samples []Sample `json:"samples,omitempty"`
	// Drains lists the last eight runs of [Consumer.Drain], oldest first, and at most one per minute.
	Drains []DrainRun `json:"drains,omitempty"`
	// LastRun is when a consumer or receiver was last active outside a drain.
	LastRun time.Time `json:"last_run,omitzero"`
	// LastCall is when a handler last returned, and LastProgress when one last succeeded or returned [Continue].
	LastCall     time.Time `json:"last_call,omitzero"`
	LastProgress time.Time `json:"last_progress,omitzero"`
	// LastRejection and LastRetry mean the same as in [Activity], but cover all processes.
	LastRejection time.Time `json:"last_rejection,omitzero"`
	LastRetry     time.Time `json:"last_retry,omitzero"`
	// LongestWait is the longest delay that handlers have recently requested with [Release] or a throttle.
	LongestWait time.Duration `json:"longest_wait,omitempty"`
	// WaitsAgainSince is set if handlers waited out a delay and then requested another without making progress. It is
	// the time at which the earlier delay ended.
	WaitsAgainSince time.Time `json:"waits_again_since,omitzero"`
}

// Sample is a snapshot of a group's progress. Between two samples, the increase in Appended is the number of events
// that arrived, and the increase in (Appended - Unfinished) is the number that were finished. A replay can make the
// latter negative.
type Sample struct {
	At time.Time `json:"at"`
	// Appended is the total number of events ever appended to the stream.
	Appended int64 `json:"appended"`
	// These counts have the same meaning as in [GroupInfo].
	Unfinished int64 `json:"unfinished"`
	InFlight   int64 `json:"in_flight"`
	Retrying   int64 `json:"retrying"`
	IsPaused   bool  `json:"paused,omitempty"`
	// HandlerTime is [Activity].HandlerTime averaged over all processes.
	HandlerTime time.Duration `json:"handler_time,omitempty"`
	// SuccessRate is the number of events per second that the handlers were finishing successfully, averaged over
	// [Activity].Span. It is set only for a group with a filter, because there the counts above include the events that
	// the group skips. It is nil if no process was running, or if a process did not report its calls.
	SuccessRate *float64 `json:"success_rate,omitempty"`
}

// DrainRun describes a run of [Consumer.Drain].
type DrainRun struct {
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended"`
	// WasRunning is true if the run is still in progress or was killed. Ended and the counts then come from its
	// last sample.
	WasRunning bool `json:"was_running,omitempty"`
	// Done counts successes and [Continue] steps. Failed includes calls that were interrupted by the end of the run.
	Done   int64 `json:"done"`
	Failed int64 `json:"failed"`
	// Left is the number of events that were unfinished at the end.
	Left int64 `json:"left"`
	// Arrived counts the events appended during the run, which may be left for the next run.
	Arrived int64 `json:"arrived"`
}

// Timelines returns the timeline of each group. Pass it freshly read [GroupInfo] values. It takes one round trip
// per 2,000 groups. The timelines contain no samples if the store does not record any, or if your database role may
// not read them.
func (c *Client) Timelines(ctx context.Context, groups ...GroupInfo) ([]Timeline, error) {
	timelines, err := c.readTimelines(ctx, groups)
	if err != nil {
		return nil, fmt.Errorf("rheo: read the timelines of groups: %w", err)
	}
	return timelines, nil
}

func (c *Client) readTimelines(ctx context.Context, groups []GroupInfo) ([]Timeline, error) {
	if err := c.checkCall(ctx); err != nil {
		return nil, err
	}
	names := make([]store.GroupName, len(groups))
	for i := range groups {
		names[i] = store.GroupName{Stream: groups[i].Stream, Group: groups[i].Name}
	}
	timelines := make([]Timeline, len(groups))
	stored, now, err := timeline.Read(ctx, c.store, names)
	if keepsNoTimelines(err) || errors.Is(err, ErrRefused) {
		return timelines, nil
	}
	if err != nil {
		return nil, err
	}
	clockOffset := time.Since(now)
	for i := range groups {
		t := stored.Find(names[i], groups[i].ID)
		t.AddActivity(groups[i].sumActivity())
		timelines[i] = describeTimeline(t, clockOffset)
	}
	return timelines, nil
}

// keepsNoTimelines reports whether err means that the store can't keep timelines, which are stored as records that
// belong to no group.
func keepsNoTimelines(err error) bool {
	return errors.Is(err, ErrUnsupported) || errors.Is(err, ErrNotFound) || errors.Is(err, ErrInvalid)
}

// describeTimeline converts the store's times to the local clock by adding clockOffset.
func describeTimeline(t *timeline.Timeline, clockOffset time.Duration) Timeline {
	convert := func(millis int64) time.Time {
		if millis == 0 {
			return time.Time{}
		}
		return time.UnixMilli(millis).Add(clockOffset).UTC()
	}
	described := Timeline{
		LastRun: convert(t.LastRun), LastCall: convert(t.LastCall), LastProgress: convert(t.LastProgress),
		LastRejection: convert(t.LastRejection), LastRetry: convert(t.LastRetry), LongestWait: t.LongestWait.Length(),
	}
	if t.WaitsAgain() {
		described.WaitsAgainSince = convert(t.FirstWait.Ends)
	}
	for _, s := range t.Samples {
		described.Samples = append(described.Samples, Sample{
			At: convert(s.At), Appended: s.Appended, Unfinished: s.Unfinished, InFlight: s.InFlight, Retrying: s.Retrying,
			IsPaused: s.IsPaused, HandlerTime: time.Duration(s.HandlerTime) * time.Microsecond, SuccessRate: s.SuccessRate,
		})
	}
	for _, d := range t.Drains {
		described.Drains = append(described.Drains, DrainRun{
			Began: convert(d.Began), Ended: convert(d.Ended), WasRunning: d.WasRunning,
			Done: d.Done, Failed: d.Failed, Left: d.Left, Arrived: d.Arrived,
		})
	}
	return described
}

// Sample converts info to a sample taken at the given time. Append it to a [Timeline] to bring the timeline up to date.
func (info *GroupInfo) Sample(at time.Time) Sample {
	s := Sample{
		At: at, Unfinished: info.Unfinished, InFlight: info.InFlight, Retrying: info.Retrying,
		IsPaused: info.Paused != "", HandlerTime: info.sumActivity().HandlerTime, SuccessRate: info.measureSuccessRate(),
	}
	for i := range info.Partitions {
		s.Appended += info.Partitions[i].Last
	}
	return s
}

// measureSuccessRate returns [Sample].SuccessRate. A process without a success in the last minute counts as 0, because
// its average would otherwise hide the first minutes of an outage.
func (info *GroupInfo) measureSuccessRate() *float64 {
	if info.Config.Filter.isEmpty() || len(info.Processes) == 0 {
		return nil
	}
	var rate float64
	for i := range info.Processes {
		p := &info.Processes[i]
		a := p.Activity
		if a == nil {
			return nil
		}
		if a.Span > 0 && p.LastSeen.Add(p.Idle).Sub(a.LastProgress) < time.Minute {
			rate += float64(a.Succeeded) / a.Span.Seconds()
		}
	}
	return &rate
}

func (info *GroupInfo) sumActivity() *activity.Report {
	sum := new(activity.Report)
	for i := range info.Processes {
		if a := info.Processes[i].Activity; a != nil {
			sum.Add((*activity.Report)(a))
		}
	}
	return sum
}

// A process extends the timelines of the groups that it consumes, with one sample per minute and an entry for each
// drain. It makes the same few store calls for any number of groups, and no calls while they are all idle.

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
	if len(streams) == 1 {
		infos, err = c.store.Groups(ctx, streams[0], groups...)
	} else if len(streams) > 1 {
		infos, err = c.store.GroupsOf(ctx, streams...)
	}
	if err != nil {
		return nil, err
	}
	return infos, c.addProcesses(ctx, infos)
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
