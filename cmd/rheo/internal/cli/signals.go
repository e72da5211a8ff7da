package cli

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"sync"
	"syscall"
)

// errInterrupted is the context's cause when a signal has cancelled it.
var errInterrupted = errors.New("interrupted")

// catchSignals returns a context that is cancelled by the first Ctrl-C or SIGTERM, so that the command can shut down
// gracefully. A second signal kills any child commands and exits immediately.
func (a *app) catchSignals(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	done := make(chan struct{})
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for n := 1; ; n++ {
			select {
			case <-signals:
			case <-done:
				return
			}
			if n == 2 {
				a.children.killAll()
				a.exit(exitFailed)
				return
			}
			cancel(errInterrupted)
		}
	})
	return ctx, func() {
		signal.Stop(signals)
		close(done)
		watcher.Wait()
		cancel(nil)
	}
}
