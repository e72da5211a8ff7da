package jobs

import (
	"context"
	"errors"
	"sync"
)

// task runs until its context is cancelled or it has nothing more to do.
type task func(context.Context) error

// taskGroup runs tasks, and cancels all of them if one fails.
type taskGroup struct {
	ctx     context.Context //nolint:containedctx // that of the tasks
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu   sync.Mutex
	errs []error
}

func newTaskGroup(ctx context.Context) (context.Context, *taskGroup) {
	ctx, cancel := context.WithCancel(ctx)
	return ctx, &taskGroup{ctx: ctx, cancel: cancel}
}

func (g *taskGroup) start(run task) {
	g.running.Go(func() {
		err := run(g.ctx)
		if err == nil {
			return
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		g.errs = append(g.errs, err)
		g.cancel()
	})
}

// stop cancels the tasks, waits for them, and returns their errors.
func (g *taskGroup) stop() error {
	g.cancel()
	g.running.Wait()
	return errors.Join(g.errs...)
}
