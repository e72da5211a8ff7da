package rheotest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A test that calls a handler directly has to build a delivery and interpret the result as a consumer would. These
// functions run a real consumer instead, and record the outcome of each handler call.

// Handle calls the handler once with the event, as a consumer would, and returns the result. It does not wait for a
// retry.
//
// The event is stored in a new in-memory stream, named after event.Stream or "events" by default, and delivered to
// a group named "test". For a handler that acknowledges its event in a transaction, use [HandleIn].
func Handle(tb testing.TB, handler rheo.Handler, event rheo.Event) Result {
	tb.Helper()
	return HandleWith(tb, handler, event, nil)
}

// HandleIn is like [Handle], but stores the event in the client's store, so that the handler can acknowledge it in
// a transaction on that database. It is shorthand for [HandleWith] with [Options].Client.
//
// Each call creates a separate stream for its event, with a name that starts with "rheotest-". Your own streams
// therefore contain only what the handler appends, and you can pass the same event twice.
func HandleIn(tb testing.TB, client *rheo.Client, handler rheo.Handler, event rheo.Event) Result {
	tb.Helper()
	return HandleWith(tb, handler, event, &Options{Client: client})
}

// Options lets [HandleWith] simulate a situation that would otherwise take several deliveries or a fault to reach.
type Options struct {
	// Client determines where the event is stored, as in [HandleIn]. Default: a new in-memory client.
	Client *rheo.Client
	// Attempt is the attempt number that the handler sees. Set it to test the final attempt. Default: 1.
	Attempt int
	// LastError is the previous attempt's error, as the handler sees it. Optional.
	LastError string
	// Progress is the progress saved by the last [rheo.Continue]. Set it to test a later step. Optional.
	Progress string
	// Interruption cancels the handler's context before it starts, with the same cause that a consumer would use.
	// Optional.
	Interruption Interruption
	// HandlerTimeout is the consumer's HandlerTimeout. Default: 15m.
	HandlerTimeout time.Duration
}

// HandleWith is like [Handle], with options. Use it to test, for example, how a handler reacts to cancellation, or
// a later step of an export:
//
//	result := rheotest.HandleWith(t, export, event, &rheotest.Options{Progress: "page 2"})
func HandleWith(tb testing.TB, handler rheo.Handler, event rheo.Event, options *Options) Result {
	tb.Helper()
	var o Options
	if options != nil {
		o = *options
	}
	if o.Attempt < 0 || o.Interruption != "" && causes[o.Interruption] == nil {
		tb.Fatalf("rheotest: the options have Attempt %d and Interruption %q; the first must not be negative, and the second must be "+
			"a constant of this package", o.Attempt, o.Interruption)
	}
	group := newTestGroup(tb, o.Client, event)
	var result Result
	var setupErr error
	var first sync.Once // after Release(0), the event may be redelivered before the consumer stops
	ctx, stop := context.WithCancel(tb.Context())
	defer stop()
	recorded := recordResults(handler, readConfig(tb, group), func(r Result) { result = r; stop() })
	requireNoError(tb, rheo.NewConsumer(group, func(ctx context.Context, d *rheo.Delivery) (err error) {
		first.Do(func() {
			d.Attempt = max(o.Attempt, 1)
			d.LastError = o.LastError
			d.Progress = o.Progress
			setupErr = takeLease(ctx, group, d, o.Interruption)
			ctx, interrupt := context.WithCancelCause(ctx)
			defer interrupt(nil)
			if o.Interruption != "" {
				interrupt(causes[o.Interruption])
			}
			err = recorded(ctx, d)
		})
		return err
	}, &rheo.ConsumerOptions{HandlerTimeout: o.HandlerTimeout}).Run(ctx))
	requireNoError(tb, setupErr)
	if errors.Is(result.Err, errExited) {
		requireNoError(tb, result.Err)
	}
	return result
}

// takeLease applies the interruption to the store, so that the handler's transaction can't acknowledge the event.
func takeLease(ctx context.Context, group *rheo.Group, d *rheo.Delivery, interruption Interruption) error {
	switch interruption {
	case GivenUp:
		_, err := group.GiveUpInFlight(ctx, rheo.PendingEvent{Event: d.Event})
		return err
	case LeaseLost:
		return group.Seek(ctx, rheo.End)
	}
	return nil
}

// newTestGroup appends the events to a new stream and returns its group "test". If client is nil, the stream is in
// memory.
func newTestGroup(tb testing.TB, client *rheo.Client, events ...rheo.Event) *rheo.Group {
	tb.Helper()
	name := "rheotest-" + rand.Text()
	if client == nil {
		client = New(tb)
		name = cmp.Or(events[0].Stream, "events")
	}
	stream, err := client.EnsureStream(tb.Context(), name, nil)
	requireNoError(tb, err)
	// An ordered group would sort a batch by key, so that its results no longer match the caller's events.
	group, err := stream.EnsureGroup(tb.Context(), "test", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	requireNoError(tb, err)
	_, err = stream.Append(tb.Context(), events...)
	requireNoError(tb, err)
	return group
}

func readConfig(tb testing.TB, group *rheo.Group) *rheo.GroupConfig {
	tb.Helper()
	info, err := group.Info(tb.Context())
	requireNoError(tb, err)
	return &info.Config
}

// HandleBatch calls a batch handler once with all the events, and returns what it decided for each. Like [Handle], it
// keeps the events in memory.
func HandleBatch(tb testing.TB, handler rheo.BatchHandler, events ...rheo.Event) []Result {
	tb.Helper()
	if len(events) == 0 {
		tb.Fatalf("rheotest: HandleBatch needs at least one event")
	}
	group := newTestGroup(tb, nil, events...)
	receiver := rheo.NewReceiver(group, &rheo.ReceiverOptions{MaxInFlight: len(events)})
	defer func() { requireNoError(tb, receiver.Close()) }()
	var batch []*rheo.Delivery
	// Count the stored events, because the append drops duplicate IDs.
	for count := len(Events(tb, group.Stream(), rheo.Filter{})); len(batch) < count; {
		received, err := receiver.Receive(tb.Context(), count-len(batch))
		requireNoError(tb, err)
		batch = append(batch, received...)
	}
	panicked, err := callBatch(tb.Context(), handler, slices.Clone(batch))
	var each rheo.BatchErrors
	if !errors.As(err, &each) {
		each = slices.Repeat([]error{err}, len(batch))
	}
	if len(each) != len(batch) {
		tb.Fatalf("rheotest: BatchErrors has %d results for %d events", len(each), len(batch))
	}
	results := make([]Result, len(batch))
	for i, d := range batch {
		results[i] = newResult(tb.Context(), d, each[i])
		results[i].Panicked = results[i].Panicked || panicked
	}
	return results
}

func callBatch(ctx context.Context, handler rheo.BatchHandler, batch []*rheo.Delivery) (panicked bool, err error) {
	defer func() {
		if v := recover(); v != nil {
			panicked = true
			err = fmt.Errorf("handler panicked: %v", v)
		}
	}()
	return false, handler(ctx, batch)
}

// maxCalls is the number of calls for one event after which Consume fails the test.
const maxCalls = 10_000

// Consume runs a consumer until the group has no unfinished events, and returns one result per handler call. It
// works with any store. Events are handled one at a time, so your test needs no locks. Scheduled events are
// included if they are due when Consume starts; see [Advance].
//
// Consume waits while the group is paused. It also waits for retries, which take hours with the default settings,
// so call it inside [testing/synctest.Test] if the handler may fail. With a real database, give the group a small
// MaxAttempts instead. The test fails if an event is still unfinished after 10,000 calls.
//
// A group with StrictOrder never gives up, so Consume stops waiting for an event once the handler has rejected it or
// has failed on it 25 times. That event and those behind it stay unfinished, and the next Consume retries them.
func Consume(tb testing.TB, group *rheo.Group, handler rheo.Handler) []Result {
	tb.Helper()
	return ConsumeWith(tb, group, handler, nil)
}

// ConsumeWith is like [Consume], with the consumer's options, such as a HandlerTimeout for long jobs. Concurrency is 1
// unless you set it.
func ConsumeWith(tb testing.TB, group *rheo.Group, handler rheo.Handler, options *rheo.ConsumerOptions) []Result {
	tb.Helper()
	var o rheo.ConsumerOptions
	if options != nil {
		o = *options
	}
	o.Concurrency = cmp.Or(o.Concurrency, 1)
	appendDue(tb, group.Stream())
	ctx, stop := context.WithCancel(tb.Context())
	defer stop()
	results := make(chan Result)
	ended := make(chan struct{})
	consumer := rheo.NewConsumer(group, recordResults(handler, readConfig(tb, group), func(r Result) {
		select {
		case results <- r:
		case <-ended:
		}
	}), &o)
	var runErr error
	go func() {
		defer close(ended)
		defer stop()
		runErr = consumer.Run(ctx)
	}()
	all, err := collectResults(ctx, group, results)
	stop()
	for {
		select {
		case r := <-results: // with AckTx, results can still arrive after the last event is finished
			all = append(all, r)
		case <-ended:
			requireNoError(tb, cmp.Or(runErr, err))
			return all
		}
	}
}

// collectResults returns when the group has no unfinished events, other than those that StrictOrder blocks.
func collectResults(ctx context.Context, group *rheo.Group, results <-chan Result) ([]Result, error) {
	var all []Result
	calls := make(map[[2]int64]int) // by partition and sequence
	hopeless := make(map[[2]int64]bool)
	for wait := time.Millisecond; ; wait = min(2*wait, time.Minute) {
		select {
		case r := <-results:
			all = append(all, r)
			wait = time.Millisecond
			if errors.Is(r.Err, errExited) {
				return nil, r.Err
			}
			place := [2]int64{int64(r.Event.Partition), r.Event.Sequence}
			calls[place]++
			hopeless[place] = r.isHopeless(ctx)
			if calls[place] > maxCalls {
				return nil, fmt.Errorf("the event %q is not finished after %d calls of the handler; the last result is %q", r.Event.ID, maxCalls, r)
			}
		case <-time.After(wait):
			if isDone, err := isConsumed(ctx, group, hopeless); err != nil || isDone {
				return all, err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// isConsumed reports whether every unfinished event is hopeless (see Result.isHopeless) or blocked by a hopeless one.
// The map is keyed by partition and sequence number.
func isConsumed(ctx context.Context, group *rheo.Group, hopeless map[[2]int64]bool) (bool, error) {
	info, err := group.Info(ctx)
	if err != nil || !info.Config.StrictOrder {
		return info.Unfinished == 0, err
	}
	blocked := make([]int64, len(info.Partitions))
	isKeyBlocked := make(map[string]bool)
	for e, err := range group.Pending(ctx) {
		if err != nil {
			return false, err
		}
		if hopeless[[2]int64{int64(e.Partition), e.Sequence}] || isKeyBlocked[e.Key] {
			blocked[e.Partition]++
			isKeyBlocked[e.Key] = e.Key != ""
		}
	}
	return !slices.ContainsFunc(info.Partitions, func(p rheo.PartitionInfo) bool {
		isBlocked := info.Config.Ordering == rheo.OrderingPartition && blocked[p.Partition] > 0
		return !isBlocked && p.Unfinished > blocked[p.Partition]
	}), nil
}

var errExited = errors.New("the handler has ended its goroutine; in a handler, call t.Error instead of t.Fatal")

// policyAttemptsKey is an alias, so that it equals the key for which a handler's context has its policy's MaxAttempts.
type policyAttemptsKey = struct{ RheoPolicyAttempts bool }

// recordResults wraps handler to record the result of every call, even one that panics or exits its goroutine.
func recordResults(handler rheo.Handler, config *rheo.GroupConfig, record func(Result)) rheo.Handler {
	return func(ctx context.Context, d *rheo.Delivery) error {
		output := new(jobOutput)
		ctx = context.WithValue(ctx, jobOutputKey{}, output)
		err := errExited
		defer func() {
			v := recover()
			if v != nil {
				err = fmt.Errorf("handler panicked: %v", v)
			}
			result := newResult(ctx, d, err)
			result.JobResult = *cmp.Or(output.result.Load(), new(string))
			result.JobProgress = *cmp.Or(output.progress.Load(), new(string))
			result.Panicked = result.Panicked || v != nil
			policyLimit, _ := ctx.Value(policyAttemptsKey{}).(int)
			limit := cmp.Or(policyLimit, config.MaxAttempts)
			result.IsLastAttempt = limit > 0 && d.Attempt >= limit && !config.StrictOrder
			if config.StrictOrder && result.Outcome == store.Reject && result.Interruption != GivenUp {
				result.Outcome = store.Retry
			}
			record(result)
			if v != nil {
				panic(v) // re-panic so that the consumer logs the stack
			}
		}()
		err = handler(ctx, d)
		return err
	}
}
