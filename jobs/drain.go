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
	var existing []*companion
	err = calls.Call(ctx, func(ctx context.Context) (err error) {
		existing, err = w.prepare(ctx)
		return err
	})
	if errkind.Reason(err) == "canceled" { // a shutdown isn't a failure
		return rheo.DrainResult{Interrupted: true}, nil
	}
	if err != nil {
		return total, wrapError(action, err)
	}
	for range maxDrainRounds {
		w.batches.hasPublished.Store(false)
		if err := w.drainClasses(ctx, existing, &total); err != nil || total.Interrupted {
			return total, err
		}
		err = calls.Repeat(ctx, w.batches.publishAll)
		if err != nil || !w.batches.hasPublished.Load() {
			break
		}
	}
	for i := 0; i < len(existing) && err == nil; i++ {
		err = calls.Repeat(ctx, existing[i].removeAllExpired)
	}
	total.Interrupted = ctx.Err() != nil
	if total.Interrupted { // the next drain does the rest
		err = nil
	}
	return total, wrapError(action, err)
}

// drainClasses adds the result of one round to total. Batches are published meanwhile, because a drain that always runs
// into its deadline would otherwise never get to them.
func (w *workers) drainClasses(ctx context.Context, companions []*companion, total *rheo.DrainResult) error {
	_, tasks := newTaskGroup(ctx)
	tasks.start(w.batches.keepPublishing)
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
