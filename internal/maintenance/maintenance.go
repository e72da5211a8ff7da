// Package maintenance does the work that belongs to no single consumer. While a client has at least one run (a consumer
// or a receiver), a goroutine for each task works for all of them:
//
//	heartbeats.go  tells the store which groups have a consumer
//	timelines.go   adds to the timelines of the busy groups
//	trimmer.go     removes the events that retention no longer allows
//	marks.go       makes the missing time marks, with which a search skips events
//	scheduled.go   appends the scheduled events that are due
//	poller.go      asks in one call which of the idle groups have events
//
// There is no leader, so each task must be safe if all processes do it at once. A task keeps its state to itself, and
// reaches the client only through [Config]. The tests are in internal/tests/consumertest.
package maintenance

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/internal/retention"
	"github.com/rheo-go/rheo/internal/timeline"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// Config is all that the tasks know of their client.
type Config struct {
	Client     Client
	Store      Store
	Logger     *slog.Logger
	Heartbeats *heartbeat.Writer
	// ScheduledSoon receives a value when this process has scheduled an event that is due within [IdleDueWait].
	ScheduledSoon <-chan struct{}
	// These say whether Store supports FindDue, FindQuiet and NextScheduled.
	CanFindDue, CanFindQuiet, CanSchedule bool
}

// Store has the calls that the tasks make themselves. Package rheo and package store explain them.
type Store interface {
	consumer.Store
	KeepAlive(ctx context.Context, groups []store.GroupName) error
	Notify(stream string) (hints <-chan struct{}, stop func())
	FindDue(ctx context.Context, groups []store.GroupName) ([]store.GroupName, error)
	FindQuiet(ctx context.Context, groups []store.GroupName) (quiet []store.GroupName, hasHints bool, err error)
	NextScheduled(ctx context.Context, streams []string) (next map[string]time.Time, now time.Time, err error)
}

// Client has the calls that need the types of package rheo.
type Client interface {
	// ListRuns returns the present runs in a new slice.
	ListRuns() []*consumer.Run
	// HasOutage reports whether the runs have logged that the store fails.
	HasOutage() bool
	// DescribeStreams leaves out deleted streams. Without names, it describes all.
	DescribeStreams(ctx context.Context, names ...string) ([]Stream, error)
	// AppendDue appends some of the events that have become due from first to now. More is true if others may be left.
	AppendDue(ctx context.Context, stream string, first, now time.Time) (appended int, more bool, err error)
	// SaveSamples adds a sample to each timeline that is due, and returns the timelines of all the runs.
	SaveSamples(ctx context.Context, runs []*consumer.Run) (timeline.Set, error)
}

// Stream describes a stream at one moment.
type Stream struct {
	Name, ID    string
	Limits      store.Retention
	First, Last []int64 // sequences, by partition
	Events      int64
	Log         Log
}

// Log has the calls for the events of a [Stream].
type Log interface {
	TrimOld(ctx context.Context, pace retention.Pace) (retention.Result, error)
	// CountKept returns how many copies of removed events the store keeps for groups, or 0 if it cannot count them.
	CountKept(ctx context.Context) (int64, error)
	// CheckSomeKept lets the store check the next copies, and remove the finished copies.
	CheckSomeKept(ctx context.Context) error
	// MarkAll makes the missing time marks.
	MarkAll(ctx context.Context) error
}

// Tasks owns the goroutines of the tasks.
type Tasks struct {
	cancel  context.CancelFunc
	done    sync.WaitGroup
	joined  chan struct{} // receives a value when a group has got a run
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

// NoteNewRun has the heartbeat saved at once. It does not wait for that.
func (t *Tasks) NoteNewRun() { timing.TrySend(t.joined) }

// Stop ends the tasks, and waits for them.
func (t *Tasks) Stop() {
	t.cancel()
	t.done.Wait()
}
