package rheo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// This file contains Drain and the store calls before and after it handles events. Package internal/consumer decides
// when a drain is complete.

// DrainResult reports what [Consumer.Drain] did and what remains to be done.
type DrainResult struct {
	// Finished is the number of events that this call acknowledged or moved to the dead-letter queue.
	Finished int64 `json:"finished"`
	// DeadLetters is the number of finished events that became dead letters.
	DeadLetters int64 `json:"dead_letters"`
	// Failed is the number of events that failed at least once during this call, including rejected ones.
	// [Release], [Throttle] and [Continue] do not count as failures. Neither does a refused database connection, as
	// long as a retry during this call gets through.
	Failed int64 `json:"failed"`
	// LastError is the error message of the most recent failure.
	LastError string `json:"last_error,omitempty"`
	// Waiting is the number of unfinished events in the consumer's partitions. They may be new, leased by another
	// process, or waiting for a retry, for their key to become available or for a rate limit. Scheduled events count
	// only once they are due.
	Waiting int64 `json:"waiting"`
	// Interrupted is true if the context was cancelled before the drain completed, so some of the waiting events
	// may still be due.
	Interrupted bool `json:"interrupted"`
}

// Drain handles the events that are currently due and then returns. Use it instead of [Consumer.Run] in a cron job,
// a serverless function or a test. It appends any scheduled events that are due, handles events using the
// consumer's options, and finally applies the stream's retention limits.
//
// Drain does not wait for future retries, paused keys or events leased by another process, and waits at most
// DrainWait for a rate limit or throttle. If a handler's database refuses connections, though, Drain retries the
// affected events for ten seconds. It may handle events that arrive while it is running, but they do not keep it
// from returning.
//
// If ctx is cancelled or its deadline passes, Drain shuts down gracefully like Run, and sets Interrupted instead of
// returning an error. The shutdown takes up to StopTimeout plus 17 seconds, so set the deadline at least that long
// before your platform kills the process.
//
// If a handler has been running since the start of the drain and has still not returned when StopTimeout expires after
// the deadline, the attempt counts as a failure. Later drains handle that event last, and it becomes a dead letter
// after MaxAttempts.
//
// Failing events do not make Drain return an error, so check Failed in the result. Drain returns the same errors as
// Run, plus [ErrUnavailable] in two cases:
//   - It cannot reach the store before the deadline, or within about 30 seconds if ctx has no deadline.
//   - The store is unreachable for about 30 seconds as the drain is finishing. If an outage occurs in the middle of the
//     run, Drain waits for the store to come back.
//
// Finished, DeadLetters, Failed and LastError are valid even when Drain returns an error.
func (c *Consumer) Drain(ctx context.Context) (DrainResult, error) {
	if c.jobs.Queue != nil {
		return c.jobs.Queue.Drain(ctx)
	}
	if c.group == nil {
		return DrainResult{}, fmt.Errorf("rheo: drain a group: %w", invalidf("group", "must not be nil"))
	}
	drain, err := c.drainEvents(ctx)
	calls := &consumer.DrainCalls{Logger: c.group.newLogger()}
	var waiting int64
	if err == nil { // count before trimming, because a short call detects a dead connection sooner
		waiting, err = c.countWaiting(ctx, calls)
	}
	n := drain.Counts(err == nil && waiting == 0)
	result := DrainResult{Finished: n.Finished, DeadLetters: n.DeadLetters, Failed: n.Failed, LastError: n.LastError, Waiting: waiting}
	if err == nil && ctx.Err() == nil {
		c.finishCompanion(ctx)
		checksAllKept := c.jobs.Companion == nil || n.Finished > 0 || c.jobs.Companion.IsThorough()
		err = calls.Repeat(ctx, func(ctx context.Context) error { return c.group.stream.trimWithTimeouts(ctx, checksAllKept) })
		if ctx.Err() != nil { // the next drain will finish the trim
			err = nil
		}
	}
	result.Interrupted = ctx.Err() != nil
	return result, c.group.wrapError("drain", err)
}

// drainEvents runs the consumer until the drain is over. The returned Drain is nil if the run never started.
func (c *Consumer) drainEvents(ctx context.Context) (*consumer.Drain, error) {
	options := c.options.withDefaults(c.batchHandler != nil)
	err := cmp.Or(c.checkOptions(&options), c.group.checkCall(context.WithoutCancel(ctx)))
	if err != nil || ctx.Err() != nil {
		return nil, err
	}
	ctx, r := consumer.New(ctx, c.group.newRunConfig(c.health, options.Partitions), c.adaptHandlers(), (*consumer.Options)(&options))
	drain := r.MakeDrain(ctx, options.DrainWait, c.group.prepareDrain)
	return drain, c.consumeEvents(ctx, r)
}

// prepareDrain appends the due scheduled events and sends a keep-alive, because a short drain may end before the
// background tasks do so. It returns the backlog to be drained.
func (g *Group) prepareDrain(ctx context.Context, calls *consumer.DrainCalls) (backlog consumer.Backlog, err error) {
	if err := g.stream.appendDueForDrain(ctx, calls); err != nil && !errors.Is(err, ErrUnsupported) {
		return backlog, err
	}
	var info GroupInfo
	var limits []Limit
	err = calls.Call(ctx, func(ctx context.Context) (err error) {
		info, err = g.readInfo(ctx)
		if err == nil && info.HasLimits {
			limits, err = g.readLimits(ctx, drainLimitKeys)
		}
		if err != nil && !errors.Is(err, ErrUnsupported) {
			return err
		}
		// Without a keep-alive, retention could consider the group abandoned.
		return g.stream.client.store.KeepAlive(ctx, []store.GroupName{g.storeName()})
	})
	backlog.Ends = make([]int64, len(info.Partitions))
	backlog.Leftovers = make(map[int]int64)
	for i := range info.Partitions {
		p := &info.Partitions[i]
		backlog.Ends[p.Partition] = p.Last
		if p.Retrying > 0 {
			backlog.Leftovers[p.Partition] = p.Cursor() // retries left by earlier runs all lie at or before the cursor
		}
	}
	for _, l := range limits {
		if l.Kind == LimitThrottle {
			backlog.Throttles = append(backlog.Throttles, l.Until)
		}
	}
	return backlog, err
}

// drainLimitKeys is how many waiting keys a drain checks for throttles left by earlier runs.
const drainLimitKeys = 1000

// appendDueForDrain is like AppendDue, with a timeout and retries for each step.
func (s *Stream) appendDueForDrain(ctx context.Context, calls *consumer.DrainCalls) error {
	var due dueEvents
	err := calls.Call(ctx, func(ctx context.Context) (err error) {
		due, err = s.findDue(ctx)
		return err
	})
	for more := due.hasAny(due.now); more && err == nil; {
		err = calls.Call(ctx, func(ctx context.Context) (err error) {
			more, err = due.appendPages(ctx)
			return err
		})
	}
	return err
}

// trimWithTimeouts is like Trim, but fails if it removes nothing for 30 seconds.
func (s *Stream) trimWithTimeouts(ctx context.Context, checksAllKept bool) error {
	for {
		timed, cancel := context.WithTimeout(ctx, timing.MaxCallTime)
		removed, err := s.trim(timed, checksAllKept)
		cancel()
		if err == nil || removed == 0 {
			return err
		}
	}
}

// countWaiting keeps working for 5 seconds after ctx is cancelled, so that an interrupted drain can report the count.
func (c *Consumer) countWaiting(ctx context.Context, calls *consumer.DrainCalls) (waiting int64, err error) {
	// Drain and docs/reference/deployment.md promise a 17-second shutdown: 5 here, 9 in Run and 3 in recordDrain.
	const lastTime = 5 * time.Second
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	forget := context.AfterFunc(ctx, func() { time.AfterFunc(lastTime, cancel) })
	defer forget()
	var info GroupInfo
	err = calls.Call(lasting, func(ctx context.Context) (err error) {
		info, err = c.group.readInfo(ctx)
		return err
	})
	for i := range info.Partitions {
		p := &info.Partitions[i]
		if len(c.options.Partitions) == 0 || slices.Contains(c.options.Partitions, p.Partition) {
			waiting += p.Unfinished
		}
	}
	return waiting, err
}
