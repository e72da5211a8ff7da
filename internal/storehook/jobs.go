package storehook

import (
	"context"
	"iter"
	"log/slog"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/store"
)

// JobFuncs is like [Funcs], for what only package jobs needs.
type JobFuncs[Client, Stream, Group, Consumer, Event, Delivery, Filter, Tx, StreamInfo, DrainResult, Health, Policy, Handler any] struct {
	// Describe returns the client's logger and process name.
	Describe func(c *Client) (logger *slog.Logger, process string)
	// DescribeStream leaves out what only a new row needs.
	DescribeStream func(info *StreamInfo) *jobtable.Stream
	// ReadStreams describes those of the streams that exist, without what retention would remove.
	ReadStreams func(c *Client, ctx context.Context, names ...string) ([]StreamInfo, error)
	// FindPool returns the store's connections for job tables.
	FindPool func(c *Client, ctx context.Context) (jobtable.Pool, error)
	// BindTx is like FindPool, for the user's transaction.
	BindTx func(c *Client, ctx context.Context, tx Tx) (jobtable.Tx, error)
	// PrepareEvent validates an event and fills in its defaults, as an append would.
	PrepareEvent func(s *Stream, e *Event) error
	// CheckDueTime validates the time of a scheduled event.
	CheckDueTime func(at, now time.Time) error
	// ParseFilter validates a filter, as strictly as an erasure does if isForChange is true.
	ParseFilter func(f Filter, isForChange bool) ([]store.Predicate, error)
	// Erase is rheo.Stream.Erase, but returns the number of erased jobs.
	Erase func(s *Stream, ctx context.Context, f Filter) (int64, error)

	// FindEvents returns the events of those rows whose events the stream has.
	FindEvents func(s *Stream, ctx context.Context, partitions int, rows []*jobtable.Row) (map[*jobtable.Row]*Event, error)
	// FindFates returns what has become of each job's event.
	FindFates func(g *Group, ctx context.Context, rows []*jobtable.Row) ([]jobtable.Fate, error)
	// DropDeliverable leaves out the finished jobs whose events are in the log, unfinished or dead letters.
	DropDeliverable func(g *Group, ctx context.Context, rows []*jobtable.Row) ([]*jobtable.Row, error)
	// FailDead marks those of the jobs as failed whose events are dead letters.
	FailDead func(g *Group, ctx context.Context, rows []*jobtable.Row) error
	// SummarizeLetters returns two numbers, of which one changes when the group gets a dead letter.
	SummarizeLetters func(g *Group, ctx context.Context) (count, lastFailedAt int64, err error)
	// ListUnfinished yields the matching events that the group has yet to finish.
	ListUnfinished func(g *Group, ctx context.Context, f Filter, withScheduled bool) iter.Seq2[Event, error]
	// Reopen redelivers the events of jobs that are to run again.
	Reopen func(g *Group, ctx context.Context, fates []jobtable.Fate) error
	// HoldsLease asks the store whether this process has the event in flight.
	HoldsLease func(g *Group, ctx context.Context, e *Event) (bool, error)
	// WantAll counts as a call of EnsureGroup without a filter, but doesn't contact the store.
	WantAll func(g *Group)

	// ApplyPolicy is rheo.TypeHandler.With for a payload that has been decoded.
	ApplyPolicy func(p *Policy, handler Handler) Handler
	// IsStrict reports whether the delivery's group has StrictOrder.
	IsStrict func(d *Delivery) bool
	// IsAckedTx reports whether rheo.AckTx has accepted the delivery.
	IsAckedTx func(d *Delivery) bool
	// IsRefusal reports whether a handler's error says that the program doesn't understand the event.
	IsRefusal func(err error) bool
	// FreeWorker lets the pool start its next job, although the delivery's handler has yet to return.
	FreeWorker func(d *Delivery)
	// SetTimeout replaces the HandlerTimeout for the delivery, counting from now.
	SetTimeout func(d *Delivery, timeout time.Duration)
	// SetCompanion makes a consumer that of one class of a job table.
	SetCompanion func(c *Consumer, companion Companion[Delivery], class *consumer.Class)
	// NewQueueConsumer returns a consumer that passes all calls to the queue.
	NewQueueConsumer func(queue Queue[DrainResult, Health]) *Consumer
}

// Queue has the methods of a consumer, for all classes of a job table.
type Queue[DrainResult, Health any] interface {
	Run(ctx context.Context) error
	Drain(ctx context.Context) (DrainResult, error)
	Health() Health
}

// Companion is what a job table adds to the consumer of each class.
type Companion[Delivery any] interface {
	// Start begins the work that goes on for as long as the consumer runs.
	Start(ctx context.Context) (stop func())
	// AfterDrain catches up on that work.
	AfterDrain(ctx context.Context)
	// Handle wraps whatever decides a delivery's outcome, which is the handler or the consumer's refusal of the event.
	Handle(ctx context.Context, d *Delivery, next func(context.Context, *Delivery) error) error
	// SkipFinished reports which of the deliveries need no more than an acknowledgement.
	SkipFinished(ctx context.Context, deliveries []*Delivery) []bool
}

// RegisteredForJobs holds the [JobFuncs] that package rheo has filled in.
var RegisteredForJobs any
