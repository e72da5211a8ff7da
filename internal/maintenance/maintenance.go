// Package maintenance does the background work that belongs to no single consumer. While a client has at least one run
// (a running consumer or receiver), each of these tasks has one goroutine, which serves all of the runs:
//
//	heartbeats.go  tells the store which groups have a consumer
//	timelines.go   adds samples to the timelines of busy groups
//	trimmer.go     removes events that are past the retention limits
//	marks.go       creates missing time marks, which let searches skip events
//	scheduled.go   appends scheduled events when they are due
//	poller.go      finds out with one call which idle groups have work
//
// There is no leader, so every task must be safe to run in all processes at once. Tasks keep their own state, and
// access the client only through [Config]. Most of the tests are in internal/tests/consumertest.
package maintenance

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/internal/retention"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/internal/timeline"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// Config is everything that the tasks need from their client.
type Config struct {
	Client     Client
	Store      Store
	Logger     *slog.Logger
	Heartbeats *heartbeat.Writer
	// ScheduledSoon receives a value when this process has scheduled an event that is due within [IdleDueWait].
	ScheduledSoon <-chan struct{}
	// These flags say whether Store supports FindDue, FindQuiet and PollScheduled.
	CanFindDue, CanFindQuiet, CanSchedule bool
}

// Store contains the store methods that the tasks call directly. They are documented in packages rheo and store.
type Store interface {
	consumer.Store
	storehook.SchedulePoller
	KeepAlive(ctx context.Context, groups []store.GroupName) error
	Notify(stream string) (notifications <-chan struct{}, stop func())
	FindDue(ctx context.Context, groups []store.GroupName) ([]store.GroupName, error)
	FindQuiet(ctx context.Context, groups []store.GroupName) (quiet []store.GroupName, hasNotifications bool, err error)
}

// Client contains the operations that the client has to implement, because they involve package rheo's types.
type Client interface {
	// ListRuns returns the current runs, in a slice that the caller may modify.
	ListRuns() []*consumer.Run
	// TakeReadCounts returns how often package selective has read each stream since the last call.
	TakeReadCounts() map[string]int
	// HasOutage reports whether a run has logged a store outage that has not ended yet.
	HasOutage() bool
	// DescribeStreams describes the named streams, omitting any that were deleted. With no names, it describes all
	// streams.
	DescribeStreams(ctx context.Context, names ...string) ([]Stream, error)
	// AppendDue appends a batch of the scheduled events that became due between first and now. It sets more if others
	// may be left.
	AppendDue(ctx context.Context, stream string, first, now time.Time) (appended int, more bool, err error)
	// SaveSamples adds a sample to each timeline that is due for one, and returns the timelines of all the given runs.
	SaveSamples(ctx context.Context, runs []*consumer.Run) (timeline.Set, error)
}

// Stream is a snapshot of a stream.
type Stream struct {
	Name, ID    string
	Limits      store.Retention
	First, Last []int64 // each partition's first and last sequence number
	Events      int64
	Log         Log
}

// Log contains the operations on a [Stream]'s events.
type Log interface {
	TrimOld(ctx context.Context, pace retention.Pace) (retention.Result, error)
	// CountKept returns how many copies of trimmed events the store retains for groups, or 0 if it cannot count them.
	CountKept(ctx context.Context) (int64, error)
	// CheckSomeKept has the store check the next batch of retained copies, and remove those that no group needs any
	// more.
	CheckSomeKept(ctx context.Context) error
	// MarkAll creates the missing time marks.
	MarkAll(ctx context.Context) error
}

// Tasks owns the tasks' goroutines.
type Tasks struct {
	cancel  context.CancelFunc
	done    sync.WaitGroup
	joined  chan struct{} // signalled when a run starts or first refuses a type
	trimmer *trimmer
}

// Start starts the tasks. They run until [Tasks.Stop].
func Start(ctx context.Context, config Config) *Tasks {
	ctx, cancel := context.WithCancel(ctx)
	c := &config
	toMark := make(chan []Stream, 1)
	t := &Tasks{cancel: cancel, joined: make(chan struct{}, 1), trimmer: newTrimmer(c, toMark)}
	t.done.Go(func() { sendHeartbeats(ctx, c, t.joined) })
	t.done.Go(func() { recordTimelines(ctx, c) })
	t.done.Go(func() { t.trimmer.run(ctx) })
	t.done.Go(func() { markStreams(ctx, c, toMark) })
	if c.CanFindDue {
		t.done.Go(func() { pollIdleGroups(ctx, c) })
	}
	if c.CanSchedule {
		t.done.Go(func() { appendDueEvents(ctx, c) })
	}
	return t
}

// SaveHeartbeatSoon asks for the heartbeat to be saved immediately, without waiting for the save.
func (t *Tasks) SaveHeartbeatSoon() { timing.TrySend(t.joined) }

// Stop cancels the tasks and waits for them to exit.
func (t *Tasks) Stop() {
	t.cancel()
	t.done.Wait()
}
