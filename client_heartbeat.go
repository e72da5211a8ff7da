package rheo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/consumer/activity"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/store"
)

// This file supplies the content of this process's heartbeat, and turns the heartbeats of all processes into
// GroupInfo.Processes. Package internal/heartbeat defines the record and its rules.

// ProcessInfo describes a process that runs a consumer or a receiver of a group.
type ProcessInfo struct {
	// Name is the process's [Options].ProcessName, and Version is the version of Rheo that it was built with.
	Name    string `json:"name,omitempty"`
	Version string `json:"version,omitempty"`
	// Build is the process's [Options].Build. StartedAt is when the process created its client, according to the
	// store's clock.
	Build     string    `json:"build,omitempty"`
	StartedAt time.Time `json:"started_at,omitzero"`
	// Activity describes the process's handlers as of LastSeen, or is nil if unknown. The process reports it in a
	// periodic heartbeat, which has room for about 350 active groups and gives priority to groups with problems.
	Activity *Activity `json:"activity,omitempty"`
	// CallLimit is how long a handler may run before it is considered to be hanging: 10m, or HandlerTimeout if that
	// was explicitly set to a longer time. While a call with a longer [Policy].Timeout is running, it is that timeout,
	// which applies only to that call.
	CallLimit time.Duration `json:"call_limit,omitempty"`
	// CallInterval is the time between events under the process's [ConsumerOptions].RateLimit, or 0 if it has none.
	CallInterval time.Duration `json:"call_interval,omitempty"`
	// Concurrency is the number of handlers that the process can run for the group. It is 0 if the process has only
	// a [Receiver].
	Concurrency int `json:"concurrency,omitempty"`
	// IsDisplaced is true if the group is one priority of a job queue, and the jobs of the others were using all the
	// handlers that it didn't have.
	IsDisplaced bool `json:"displaced,omitempty"`
	// Filter is the filter that the program passed to [Stream.EnsureGroup], which can differ from the group's stored
	// filter. It is nil if the program passed none, or if the process did not report it.
	Filter *Filter `json:"filter,omitempty"`
	// FullPool is set if the process's transactional handlers spend at least 20% of their time waiting for a
	// connection. It is also set if callers of any kind, including your own queries, keep waiting for a SQL store's
	// pool.
	FullPool FullPool `json:"full_pool,omitzero"`
	// LastSeen is the time of the last heartbeat according to the store's clock, and Idle is the time since then. A
	// process sends a heartbeat every 15s, and remains listed for 45s after its last one.
	LastSeen time.Time     `json:"last_seen"`
	Idle     time.Duration `json:"idle"`
}

// Activity summarizes the recent handler calls of one process for a group. It counts individual events, even in a
// batch. For a [Receiver], a call lasts from Receive to Settle. Times use the store's clock, and all fields are
// reset to zero after ten idle minutes.
type Activity struct {
	// Span is the period covered by Succeeded, Continued, Failed, Released and HandlerTime. It is two to three minutes,
	// or less just after startup.
	Span      time.Duration `json:"span,omitempty"`
	Succeeded int64         `json:"succeeded"`
	Continued int64         `json:"continued,omitempty"` // steps of [Continue]
	Failed    int64         `json:"failed"`              // includes [Reject]
	Released  int64         `json:"released,omitempty"`  // by [Release] or a throttle
	// HandlerTime is the average duration of the handler calls during Span.
	HandlerTime time.Duration `json:"handler_time,omitempty"`
	// FailedInRow counts the failures since LastProgress, the time of the last success or [Continue].
	FailedInRow  int64     `json:"failed_in_row,omitempty"`
	LastProgress time.Time `json:"last_progress,omitzero"`
	LastFailure  time.Time `json:"last_failure,omitzero"`
	LastRelease  time.Time `json:"last_release,omitzero"`
	// LastWait is the delay that a handler last requested when it released an event. LongestWait is the longest such
	// delay during Span.
	LastWait    time.Duration `json:"last_wait,omitempty"`
	LongestWait time.Duration `json:"longest_wait,omitempty"`
	// Running counts the events whose handler has not returned yet. Of those, Hanging counts the ones that have
	// exceeded [ProcessInfo].CallLimit. Progressing counts the remaining events, but leaves out any for which similar
	// calls keep failing or hanging.
	Running     int64 `json:"running,omitempty"`
	Progressing int64 `json:"progressing,omitempty"`
	Hanging     int64 `json:"hanging,omitempty"`
	// OldestCall is the age of the oldest running call. OldestPartition and OldestSequence say where its event is in
	// the log.
	OldestCall      time.Duration `json:"oldest_call,omitempty"`
	OldestPartition int64         `json:"oldest_partition,omitempty"`
	OldestSequence  int64         `json:"oldest_sequence,omitempty"`
	// BusyPerSecond is the time spent in handlers per second, averaged over roughly the last half minute. For example,
	// 4s means that four calls were running at once.
	BusyPerSecond time.Duration `json:"busy_per_second,omitempty"`
	// StoreLatency is the average duration of the consumer's recent store calls, including any wait for a connection.
	StoreLatency time.Duration `json:"store_latency,omitempty"`
	// LastRejection is when a handler last returned [Reject], and LastRetry is when a handler last failed in any other
	// way.
	LastRejection time.Time `json:"last_rejection,omitzero"`
	LastRetry     time.Time `json:"last_retry,omitzero"`
}

// FullPool describes a connection pool that is too small for the handlers of a process.
type FullPool struct {
	// Size is the pool's connection limit. NeededSize is the size at which no handler in the process, in any group,
	// would have had to wait.
	Size       int `json:"size"`
	NeededSize int `json:"needed_size"`
	// Setting names the option that controls the size, such as pool_max_conns or SetMaxOpenConns.
	Setting string `json:"setting"`
}

func (c *Client) describeWork() map[store.GroupName]heartbeat.Work {
	byGroup := make(map[store.GroupName]heartbeat.Work)
	shortage := c.pool.Shortage(c.store.PoolUsage())
	for _, r := range c.listRuns() {
		work, isShared := byGroup[r.Name]
		// If the group is already in the map, one of its runs is a receiver, because a process has at most one consumer
		// per group. Receivers fetch from all partitions, which the empty string stands for.
		if !isShared {
			work.Partitions = strings.Trim(fmt.Sprint(r.Group.(consumedGroup).partitions), "[]")
		} else {
			work.Partitions = ""
		}
		work.Refusals = c.refusals.find(r.Name)
		work.HasFilter = len(c.ownFilters.find(r.Name).where) > 0
		if r.IsBusy() {
			work.BusyProgram = c.heartbeats.Program()
		}
		work.Concurrency += r.Concurrency
		work.IsDisplaced = work.IsDisplaced || r.IsDisplaced()
		work.FullPool = cmp.Or(work.FullPool, r.Pool.Shortage(), shortage)
		work.CallLimit = max(work.CallLimit, r.CallLimit())
		work.CallInterval = max(work.CallInterval, r.CallInterval())
		byGroup[r.Name] = work
	}
	return byGroup
}

// reportActivity describes the handler calls of each group that was active in the last ten minutes.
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

// saveLastHeartbeat tells the store that a consumer has stopped. Errors are ignored, because the heartbeat expires
// anyway.
func (c *Client) saveLastHeartbeat() {
	const longestWait = time.Second
	ctx, cancel := context.WithTimeout(context.Background(), longestWait) //nolint:forbidigo // the context of the consumer has ended
	defer cancel()
	_ = c.heartbeats.SaveChanges(ctx)
}

// addProcesses adds each group's processes from the heartbeats.
func (c *Client) addProcesses(ctx context.Context, infos []GroupInfo) error {
	if len(infos) == 0 {
		return nil
	}
	records, now, err := c.store.Heartbeats(ctx)
	if lacksHeartbeats(err) {
		return nil
	}
	if err != nil {
		return err
	}
	names := make([]store.GroupName, len(infos))
	for i := range infos {
		names[i] = store.GroupName{Stream: infos[i].Stream, Group: infos[i].Name}
	}
	for i, group := range heartbeat.Describe(names, records, now) {
		infos[i].setProcesses(&group, now)
	}
	return nil
}

// lacksHeartbeats reports whether err means that the store has no heartbeats or denies access to them.
func lacksHeartbeats(err error) bool {
	return errors.Is(err, ErrUnsupported) || errors.Is(err, ErrRefused)
}

// setProcesses fills in Processes from the heartbeats, and corrects HasConsumers and Idle, which the store derived from
// KeepAlive calls. It leaves those two alone if no heartbeat mentions the group, because a process may be unable to
// save its heartbeat, or have more groups than fit into it.
func (info *GroupInfo) setProcesses(group *heartbeat.Group, now time.Time) {
	for _, p := range group.Processes {
		filter, ok := changes.DecodeFilter[Filter](p.Filter)
		if !ok {
			filter = nil
		}
		info.Processes = append(info.Processes, ProcessInfo{
			Name: p.Name, Version: p.Version, Concurrency: p.Concurrency, FullPool: FullPool(p.FullPool),
			Build: p.Build, StartedAt: p.StartedAt, Activity: (*Activity)(p.Activity),
			CallLimit: p.CallLimit, CallInterval: p.CallInterval, IsDisplaced: p.IsDisplaced,
			LastSeen: p.SeenAt, Idle: max(0, now.Sub(p.SeenAt)), Filter: filter,
		})
	}
	if !group.SeenAt.IsZero() {
		info.HasConsumers = len(info.Processes) > 0
		info.Idle = min(info.Idle, max(0, now.Sub(group.SeenAt)))
	}
}
