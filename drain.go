package rheo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/store"
)

// This file has Drain, and its calls to the store before and after the events are handled. Package internal/consumer
// decides when a drain ends.

// DrainResult says what [Consumer.Drain] has done, and what is left.
type DrainResult struct {
	// Finished is the number of events that this call has acknowledged or made dead letters.
	Finished int64 `json:"finished"`
	// DeadLetters is the number of dead letters among them.
	DeadLetters int64 `json:"dead_letters"`
	// Waiting is the number of events that the group has not finished, in the partitions of the consumer. They wait for a retry, a key
	// or a rate, another process has them, or they are new. Scheduled events do not count before their time.
	Waiting int64 `json:"waiting"`
	// Interrupted is true if the context was cancelled first. Then some of the waiting events may be due.
	Interrupted bool `json:"interrupted"`
}

// Drain handles the events that are due now, and returns. Use it in place of [Consumer.Run] in a cron job, a serverless function or a test.
// It appends the scheduled events that are due, handles events with all options of the consumer, and then applies the stream's retention.
//
// It does not wait for a later retry, a paused key, or an event that another process holds. It waits for a rate only if that allows the next
// event within 3 seconds. It may handle some events that are appended meanwhile, but they do not keep it running.
//
// If ctx is cancelled or its deadline passes, Drain shuts down gracefully like Run, and sets Interrupted. That is no error. The shutdown
// takes up to StopTimeout plus 14 seconds, so set the deadline that much before your platform ends the process.
//
// An event that fails is no error either: it counts as waiting. Drain returns the errors of Run, and [ErrUnavailable] if the store is
// unreachable at its start or its end. In between, it waits for the store. Finished and DeadLetters are valid even if there is an error.
func (c *Consumer) Drain(ctx context.Context) (DrainResult, error) {
	if c.group == nil {
		return DrainResult{}, fmt.Errorf("rheo: drain a group: %w", invalidf("group", "must not be nil"))
	}
	result, err := c.drainEvents(ctx)
	if err == nil && ctx.Err() == nil {
		_, err = c.group.stream.Trim(ctx)
	}
	if err != nil && !errors.Is(err, ctx.Err()) {
		return result, c.group.wrapError("drain", err)
	}
	result.Interrupted = ctx.Err() != nil
	result.Waiting, err = c.countWaiting(ctx)
	return result, c.group.wrapError("drain", err)
}

func (c *Consumer) drainEvents(ctx context.Context) (result DrainResult, err error) {
	options := c.options.withDefaults(c.batchHandler != nil)
	if err := cmp.Or(c.checkOptions(&options), c.group.checkCall(ctx)); err != nil {
		return result, err
	}
	ends, err := c.group.beginDrain(ctx)
	if err != nil {
		return result, err
	}
	ctx, r := consumer.New(ctx, c.group.newRunConfig(c.health), c.adaptHandlers(), (*consumer.Options)(&options))
	drain := r.MakeDrain(ends)
	err = c.consumeEvents(ctx, r)
	result.Finished, result.DeadLetters = drain.Counts()
	return result, err
}

// beginDrain does what the maintenance may have no time for in a short run. It returns the last sequence of each partition.
func (g *Group) beginDrain(ctx context.Context) (ends []int64, err error) {
	if _, err := g.stream.AppendDue(ctx); err != nil && !errors.Is(err, ErrUnsupported) {
		return nil, err
	}
	info, err := g.readInfo(ctx)
	if err != nil {
		return nil, err
	}
	ends = make([]int64, len(info.Partitions))
	for i := range info.Partitions {
		ends[info.Partitions[i].Partition] = info.Partitions[i].Last
	}
	return ends, g.stream.client.store.KeepAlive(ctx, []store.GroupName{g.storeName()}) // or retention may take the group for abandoned
}

// countWaiting also works after ctx is cancelled, for 5 more seconds.
func (c *Consumer) countWaiting(ctx context.Context) (waiting int64, err error) {
	const lastTime = 5 * time.Second
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	forget := context.AfterFunc(ctx, func() { time.AfterFunc(lastTime, cancel) })
	defer forget()
	info, err := c.group.readInfo(lasting)
	for i := range info.Partitions {
		p := &info.Partitions[i]
		if len(c.options.Partitions) == 0 || slices.Contains(c.options.Partitions, p.Partition) {
			waiting += p.Unfinished
		}
	}
	return waiting, err
}
