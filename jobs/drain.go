package jobs

import (
	"cmp"
	"context"
	"sync"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/errkind"
)

// maxDrainRounds keeps a steady supply of new batches from keeping a drain alive. Those that existed at its start need two.
const maxDrainRounds = 5

// Drain drains all classes, and does so again if that has finished a batch.
func (w *workers) Drain(ctx context.Context) (total rheo.DrainResult, err error) {
	action := "drain the queue " + w.own.stream.Name()
	calls := &consumer.DrainCalls{Logger: w.own.logger}
	err = calls.Call(ctx, w.prepare)
	if err == nil {
		err = calls.Call(ctx, w.planCleanUp)
	}
	if errkind.Reason(err) == "canceled" { // a shutdown isn't a failure
		return rheo.DrainResult{Interrupted: true}, nil
	}
	if err != nil {
		return total, wrapError(action, err)
	}
	existing := w.listExisting()
	for range maxDrainRounds {
		w.hasPublished.Store(false)
		if err := w.drainClasses(ctx, existing, &total); err != nil || total.Interrupted {
			return total, err
		}
		err = calls.Repeat(ctx, w.publishAll)
		if err != nil || !w.hasPublished.Load() {
			break
		}
	}
	if err == nil && w.queue.isFromOpen {
		err = calls.Repeat(ctx, w.removeAfterDrain)
	}
	total.Interrupted = ctx.Err() != nil
	if total.Interrupted { // the next drain does the rest
		err = nil
	}
	return total, wrapError(action, err)
}

// drainClasses adds the result of one round to total.
func (w *workers) drainClasses(ctx context.Context, companions []*companion, total *rheo.DrainResult) error {
	_, tasks := newTaskGroup(ctx)
	results := make([]rheo.DrainResult, len(companions))
	var draining sync.WaitGroup
	for i, c := range companions {
		c.inPool.ExpectRun()
		draining.Add(1)
		tasks.start(func(ctx context.Context) (err error) {
			defer draining.Done()
			results[i], err = c.consumer.Drain(ctx)
			return c.excuseDeletion(err)
		})
	}
	draining.Wait()
	total.Waiting = 0
	for _, r := range results {
		total.Finished += r.Finished
		total.DeadLetters += r.DeadLetters
		total.Failed += r.Failed
		total.Waiting += r.Waiting
		total.LastError = cmp.Or(r.LastError, total.LastError)
	}
	total.Interrupted = ctx.Err() != nil
	return tasks.stop()
}
