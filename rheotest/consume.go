package rheotest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// A test could call a handler directly, but it would have to build a delivery and interpret the result as a consumer
// does. The functions here run a real consumer instead, and record what the handler decides in each call.

// Handle calls the handler once with the event, as a consumer would, and returns what it decided. It does not wait for a retry.
//
// The event is in a stream of its own, whose name is event.Stream, or else "events". The name of the group is "test". The stream is in
// memory, so use [HandleIn] for a handler that finishes its event in a transaction.
func Handle(tb testing.TB, handler rheo.Handler, event rheo.Event) Result {
	tb.Helper()
	name := cmp.Or(event.Stream, "events")
	return handleOnce(tb, New(tb, name).Stream(name), handler, event)
}

// HandleIn is like [Handle], but the event is in the store of the client. So the handler can finish it in a transaction of that database.
//
// Each call creates a stream for its event, whose name begins with "rheotest-". Your own streams get only what the handler appends, and you
// can pass the same event twice.
func HandleIn(tb testing.TB, client *rheo.Client, handler rheo.Handler, event rheo.Event) Result {
	tb.Helper()
	stream, err := client.EnsureStream(tb.Context(), "rheotest-"+rand.Text(), nil)
	requireNoError(tb, err)
	return handleOnce(tb, stream, handler, event)
}

// handleOnce calls the handler for the first event of an empty stream.
func handleOnce(tb testing.TB, stream *rheo.Stream, handler rheo.Handler, event rheo.Event) Result {
	tb.Helper()
	group, err := stream.EnsureGroup(tb.Context(), "test", nil)
	requireNoError(tb, err)
	_, err = stream.Append(tb.Context(), event)
	requireNoError(tb, err)

	var result Result
	var first sync.Once // after Release(0), the event may come again before the consumer has stopped
	ctx, stop := context.WithCancel(tb.Context())
	defer stop()
	recorded := recordResults(handler, func(r Result) { result = r; stop() })
	requireNoError(tb, rheo.NewConsumer(group, func(ctx context.Context, d *rheo.Delivery) (err error) {
		first.Do(func() { err = recorded(ctx, d) })
		return err
	}, nil).Run(ctx))
	if errors.Is(result.Err, errExited) {
		requireNoError(tb, result.Err)
	}
	return result
}

// maxCalls ends a test whose handler never finishes an event.
const maxCalls = 10_000

// Consume runs a consumer until the group has no unfinished events. It returns one result for each call of the handler. The group can
// be in any store. The handler gets one event at a time, so your test needs no locks. Scheduled events count if they are due when
// Consume begins; see [Advance].
//
// Consume waits while the group is paused. It also waits for retries, which take hours with the defaults of a group. So call it inside
// [testing/synctest.Test] if the handler may fail. With a real database, give the group a small MaxAttempts instead. If an event is not
// finished after 10,000 calls, the test ends.
func Consume(tb testing.TB, group *rheo.Group, handler rheo.Handler) []Result {
	tb.Helper()
	appendDue(tb, group.Stream())
	ctx, stop := context.WithCancel(tb.Context())
	defer stop()
	results := make(chan Result)
	ended := make(chan struct{})
	consumer := rheo.NewConsumer(group, recordResults(handler, func(r Result) {
		select {
		case results <- r:
		case <-ended:
		}
	}), &rheo.ConsumerOptions{Concurrency: 1})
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
		case r := <-results: // with AckTx, an event is finished before its handler returns
			all = append(all, r)
		case <-ended:
			requireNoError(tb, cmp.Or(runErr, err))
			return all
		}
	}
}

// collectResults returns when the group has no unfinished events.
func collectResults(ctx context.Context, group *rheo.Group, results <-chan Result) ([]Result, error) {
	var all []Result
	calls := make(map[[2]int64]int) // by partition and sequence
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
			if calls[place] > maxCalls {
				return nil, fmt.Errorf("the event %q is not finished after %d calls of the handler; the last result is %q", r.Event.ID, maxCalls, r)
			}
		case <-time.After(wait):
			if info, err := group.Info(ctx); err != nil || info.Unfinished == 0 {
				return all, err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

var errExited = errors.New("the handler has ended its goroutine; in a handler, call t.Error instead of t.Fatal")

// recordResults returns a handler that passes each result to record, however the call ends.
func recordResults(handler rheo.Handler, record func(Result)) rheo.Handler {
	return func(ctx context.Context, d *rheo.Delivery) error {
		err := errExited
		defer func() {
			if v := recover(); v != nil {
				record(newResult(d, fmt.Errorf("handler panicked: %v", v)))
				panic(v) // the consumer logs the stack
			}
			record(newResult(d, err))
		}()
		err = handler(ctx, d)
		return err
	}
}
