package rheo

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/activity"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/store"
)

// This file describes the groups that this process runs for its heartbeat, and adds the processes of all machines to a
// GroupInfo. Package internal/heartbeat has the record and its rules.

// ProcessInfo describes a process that runs a consumer or a receiver of a group.
type ProcessInfo struct {
	// Name is its [Options].ProcessName, and Version is the version of Rheo in its program.
	Name    string `json:"name,omitempty"`
	Version string `json:"version,omitempty"`
	// Build is its [Options].Build. StartedAt is when it has created its client, by the store's clock. It is zero if
	// its release of Rheo reports neither that nor an Activity.
	Build     string    `json:"build,omitempty"`
	StartedAt time.Time `json:"started_at,omitzero"`
	// Activity is that of its handlers at LastSeen. It is nil if it is not known: a heartbeat has room for about 350
	// groups at work, and those in trouble come first.
	Activity *Activity `json:"activity,omitempty"`
	// CallLimit is how long a call may run before it counts as hanging: 10m, or a longer HandlerTimeout that is set.
	CallLimit time.Duration `json:"call_limit,omitempty"`
	// CallInterval is the time between two events under its [ConsumerOptions].RateLimit, or 0.
	CallInterval time.Duration `json:"call_interval,omitempty"`
	// Concurrency is the number of its handlers for the group. It is 0 if the process has only a [Receiver].
	Concurrency int `json:"concurrency,omitempty"`
	// FullPool is set if its transactional handlers spend at least a fifth of their time waiting for connections, or if
	// callers of any kind, including your own queries, keep waiting for the pool of a SQL store.
	FullPool FullPool `json:"full_pool,omitzero"`
	// LastSeen is the time of its last heartbeat by the store's clock, and Idle is the time since then. A process sends one every 15s, and is
	// listed until 45s after the last one.
	LastSeen time.Time     `json:"last_seen"`
	Idle     time.Duration `json:"idle"`
	// IsEarlierRelease is true if the entry stands for one or more processes whose release of Rheo sends no heartbeats. It has only LastSeen
	// and Idle, and is listed until two minutes after the last report. Beside newer processes it can be missing for up to a minute.
	IsEarlierRelease bool `json:"earlier_release,omitempty"`
}

// Activity says what the handlers of one process do for a group. It counts events, also in a batch. For a [Receiver], a
// call lasts from Receive to Settle. Times are by the store's clock. After ten idle minutes, all fields are zero.
type Activity struct {
	// Span is the time that the next five fields cover: two to three minutes, or less after a start.
	Span      time.Duration `json:"span,omitempty"`
	Succeeded int64         `json:"succeeded"`
	Continued int64         `json:"continued,omitempty"` // steps of [Continue]
	Failed    int64         `json:"failed"`              // includes [Reject]
	Released  int64         `json:"released,omitempty"`  // by [Release] or a throttle
	// HandlerTime is the average time of these calls.
	HandlerTime time.Duration `json:"handler_time,omitempty"`
	// FailedInRow counts the failures since LastProgress, which is the last success or step.
	FailedInRow  int64     `json:"failed_in_row,omitempty"`
	LastProgress time.Time `json:"last_progress,omitzero"`
	LastFailure  time.Time `json:"last_failure,omitzero"`
	LastRelease  time.Time `json:"last_release,omitzero"`
	// LastWait is the delay of the last release, and LongestWait the longest one during Span.
	LastWait    time.Duration `json:"last_wait,omitempty"`
	LongestWait time.Duration `json:"longest_wait,omitempty"`
	// Running counts the events whose call has not returned. Hanging counts those beyond [ProcessInfo].CallLimit.
	// Progressing counts the others, unless calls like theirs keep failing or hanging.
	Running     int64 `json:"running,omitempty"`
	Progressing int64 `json:"progressing,omitempty"`
	Hanging     int64 `json:"hanging,omitempty"`
	// OldestCall is the age of the oldest running call. The next two fields say where its event is in the log.
	OldestCall      time.Duration `json:"oldest_call,omitempty"`
	OldestPartition int64         `json:"oldest_partition,omitempty"`
	OldestSequence  int64         `json:"oldest_sequence,omitempty"`
	// BusyPerSecond is the time spent in handlers per second, averaged over roughly the last half minute. For example, 4s
	// means that four calls were running at once. It is 0 if the process runs a release that does not measure it.
	BusyPerSecond time.Duration `json:"busy_per_second,omitempty"`
	// StoreLatency is the average duration of the consumer's recent store calls, including any wait for a connection.
	// It is 0 if the process runs a release that does not measure it.
	StoreLatency time.Duration `json:"store_latency,omitempty"`
	// LastRejection is the last failure by [Reject], and LastRetry the last failure of any other kind. Both are zero if
	// the process runs a release that does not tell them apart.
	LastRejection time.Time `json:"last_rejection,omitzero"`
	LastRetry     time.Time `json:"last_retry,omitzero"`
}

// FullPool describes a connection pool that is too small for the handlers of a process.
type FullPool struct {
	// Size is the limit of the pool. With NeededSize, no handler of any group in the process would have waited.
	Size       int `json:"size"`
	NeededSize int `json:"needed_size"`
	// Setting names what changes the size, such as pool_max_conns or SetMaxOpenConns.
	Setting string `json:"setting"`
}

// describeWork describes the handlers of each group that this process runs.
func (c *Client) describeWork() map[store.GroupName]heartbeat.Work {
	byGroup := make(map[store.GroupName]heartbeat.Work)
	shortage := c.pool.Shortage(c.store.PoolUsage())
	for _, r := range c.listRuns() {
		work := byGroup[r.Name]
		work.Concurrency += r.Concurrency
		work.FullPool = cmp.Or(work.FullPool, r.Pool.Shortage(), shortage)
		work.CallLimit = max(work.CallLimit, r.Activity.CallLimit)
		work.CallInterval = max(work.CallInterval, r.CallInterval())
		byGroup[r.Name] = work
	}
	return byGroup
}

// reportActivity describes the calls of each group that has had some in the last ten minutes.
func (c *Client) reportActivity() map[store.GroupName]*activity.Report {
	byGroup := make(map[store.GroupName]*activity.Report)
	for _, r := range c.listRuns() {
		report := r.ReportActivity()
		if report.Running == 0 && time.Since(report.LastCall()) >= 10*time.Minute {
			continue
		}
		if other, ok := byGroup[r.Name]; ok {
			report.Add(other)
		}
		byGroup[r.Name] = report
	}
	return byGroup
}

// saveLastHeartbeat tells the store that a consumer has stopped. If that fails, the heartbeat expires.
func (c *Client) saveLastHeartbeat() {
	const longestWait = time.Second
	ctx, cancel := context.WithTimeout(context.Background(), longestWait) //nolint:forbidigo // the context of the consumer has ended
	defer cancel()
	_ = c.heartbeats.SaveChanges(ctx)
}

// addProcesses adds the heartbeats to groups that the store has described. AskedAt is when that call began, by the clock of this process.
func (c *Client) addProcesses(ctx context.Context, infos []GroupInfo, askedAt time.Time) error {
	if len(infos) == 0 {
		return nil
	}
	records, now, err := c.store.Heartbeats(ctx)
	if errors.Is(err, ErrUnsupported) || errors.Is(err, ErrRefused) {
		return nil // for example, the role of a monitor may not read them
	}
	if err != nil {
		return err
	}
	names := make([]store.GroupName, len(infos))
	for i := range infos {
		names[i] = store.GroupName{Stream: infos[i].Stream, Group: infos[i].Name}
	}
	describedAt := now.Add(-time.Since(askedAt))
	for i, group := range heartbeat.Describe(names, records, now) {
		infos[i].setProcesses(&group, describedAt, now)
	}
	return nil
}

// setProcesses replaces what the store has concluded from KeepAlive. The store has described the group at describedAt or later.
func (info *GroupInfo) setProcesses(group *heartbeat.Group, describedAt, now time.Time) {
	for _, p := range group.Processes {
		info.Processes = append(info.Processes, ProcessInfo{
			Name: p.Name, Version: p.Version, Concurrency: p.Concurrency, FullPool: FullPool(p.FullPool),
			Build: p.Build, StartedAt: p.StartedAt, Activity: (*Activity)(p.Activity),
			CallLimit: p.CallLimit, CallInterval: p.CallInterval,
			LastSeen: p.SeenAt, Idle: max(0, now.Sub(p.SeenAt)),
		})
	}
	if info.HasConsumers && group.IsKeptAliveByOther(describedAt.Add(-info.Idle)) {
		info.Processes = append(info.Processes, ProcessInfo{LastSeen: now.Add(-info.Idle), Idle: info.Idle, IsEarlierRelease: true})
	}
	info.HasConsumers = len(info.Processes) > 0
	if !group.SeenAt.IsZero() {
		info.Idle = min(info.Idle, max(0, now.Sub(group.SeenAt)))
	}
}
