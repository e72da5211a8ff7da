package storehook

import (
	"context"
	"iter"
	"log/slog"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// JobFuncs is like [Funcs], for what only package jobs needs.
type JobFuncs[Client, Stream, Group, Consumer, Event, Delivery, Filter, Tx, DrainResult, Health, TypeHandler any] struct {
	// DescribeClient returns rheo.ErrUnsupported if the client's store can't keep jobs.
	DescribeClient func(c *Client, ctx context.Context) (JobClient, error)
	// ReadStreams describes those of the streams that exist, or all streams if it gets no names.
	ReadStreams func(c *Client, ctx context.Context, names ...string) ([]*jobtable.Stream, error)
	// BindTx lets the job table's statements run in the user's transaction.
	BindTx func(c *Client, ctx context.Context, tx Tx) (jobtable.Tx, error)
	// PrepareEvent validates an event and its due time, and fills in its defaults, as an append would.
	PrepareEvent func(s *Stream, e *Event, dueAt time.Time) error
	// ParseFilter validates a filter, as strictly as an erasure does if isForChange is true.
	ParseFilter func(f Filter, isForChange bool) ([]store.Predicate, error)
	// Erase is rheo.Stream.Erase, but returns the number of erased jobs.
	Erase func(s *Stream, ctx context.Context, f Filter) (int64, error)
	// RepeatUntil is rheo.Stream.Repeat, but also ends once isStopped returns true.
	RepeatUntil func(s *Stream, ctx context.Context, name string, times Recurrence, e Event, isStopped StopCheck) error

	// FindEvents returns the events of those rows whose events the stream has.
	FindEvents func(s *Stream, ctx context.Context, partitions int, rows []*jobtable.Row) (map[*jobtable.Row]*Event, error)
	// FindFates returns what has become of each job's event.
	FindFates func(g *Group, ctx context.Context, rows []*jobtable.Row) ([]jobtable.Fate, error)
	// FindObstacle returns what keeps an unfinished job of the named queue from starting, other than its own time.
	FindObstacle func(g *Group, ctx context.Context, queue string, r *jobtable.Row, f *jobtable.Fate) (jobtable.Obstacle, error)
	// RunNow ends the wait for a time that the fate describes, and reports whether the job was still in it.
	RunNow func(g *Group, ctx context.Context, r *jobtable.Row, hasRow bool, f *jobtable.Fate) (bool, error)
	// ListUnfinished yields the matching events that the group has yet to finish, and the scheduled ones unless due is nil.
	ListUnfinished func(g *Group, ctx context.Context, f Filter, due *jobtable.DueTimes) iter.Seq2[Event, error]
	// Reopen redelivers the events of jobs that are to run again.
	Reopen func(g *Group, ctx context.Context, fates []jobtable.Fate) error
	// PassOnLimits gives a queue's limits to the priorities that inherit them.
	PassOnLimits func(s *Stream, ctx context.Context) error
	// WantAll counts as a call of EnsureGroup without a filter, but doesn't contact the store.
	WantAll func(g *Group)

	// LeaseOf returns the lease of a delivery that came from a consumer or a receiver.
	LeaseOf func(d *Delivery) *lease.Lease
	// WithRecorder makes the handler's deliveries jobs. A queue's consumer records them itself. For any other,
	// findRecorder is called, and returns nil if the delivery is no job.
	WithRecorder func(h TypeHandler, findRecorder func(*Delivery) Recorder[Delivery]) TypeHandler
	// Attach gives a consumer that hasn't run yet its part in a queue.
	Attach func(c *Consumer, parts QueueParts[Delivery, DrainResult, Health])
}

// Recurrence is rheo.Recurrence.
type Recurrence interface{ Next(t time.Time) time.Time }

// StopCheck reports whether a periodic job has been stopped. It is called before an occurrence is appended, and after the
// next one has been scheduled.
type StopCheck func(ctx context.Context) (bool, error)

// JobClient is what package jobs needs of a client.
type JobClient struct {
	Pool     jobtable.Pool // the store's connections
	Logger   *slog.Logger
	Process  string
	Injector observe.Injector // nil unless the client's observer adds a trace to events
	// Backgrounds is where package jobs keeps what the client does for each SQL table, by the table's name.
	Backgrounds *sync.Map
}

// QueueParts is what package jobs attaches to a consumer. The user's consumer has only Queue, and that of each priority
// has the other two.
type QueueParts[Delivery, DrainResult, Health any] struct {
	Queue     Queue[DrainResult, Health]
	Companion Companion[Delivery]
	Class     *consumer.Class
}

// Queue has the methods of a consumer, for all classes of a job table.
type Queue[DrainResult, Health any] interface {
	Run(ctx context.Context) error
	Drain(ctx context.Context) (DrainResult, error)
	Health() Health
}

// Companion is what a job table adds to the consumer of each class.
type Companion[Delivery any] interface {
	Recorder[Delivery]
	// Handle gets every delivery of the consumer, and passes those that are jobs to Record.
	Handle(ctx context.Context, d *Delivery, work Work[Delivery]) error
	// SkipFinished reports which of the deliveries need no more than an acknowledgement.
	SkipFinished(ctx context.Context, deliveries []*Delivery) []bool
	// Start begins the work that goes on for as long as the consumer runs.
	Start(ctx context.Context) (stop func())
	// AfterDrain catches up on that work.
	AfterDrain(ctx context.Context)
	// IsThorough reports whether even an empty drain is to check all retained copies, of which each failed job has one.
	IsThorough() bool
}

// Recorder keeps the rows of one class's jobs.
type Recorder[Delivery any] interface {
	// Record marks the delivery's job as running, calls work unless the job has finished, and saves the outcome. It returns
	// the result for the consumer.
	Record(ctx context.Context, d *Delivery, work Work[Delivery]) error
}

// Work calls the user's handler, or refuses an event that the program's filter excludes. The run is nil if the delivery is
// no job.
type Work[Delivery any] func(ctx context.Context, d *Delivery, run JobRun) error

// JobRun is one call of a job's handler, as a policy and rheo.InTx see it.
type JobRun interface {
	// Fail saves that the job has failed for good. It returns false if the job has ended in another way, such as by a
	// cancellation.
	Fail(failure error) bool
	// CompleteAfter calls work, and if that returns nil, saves the job's success in the same transaction.
	CompleteAfter(ctx context.Context, tx jobtable.Tx, work func() error) error
}

// RegisteredForJobs holds the [JobFuncs] that package rheo has filled in.
var RegisteredForJobs any
