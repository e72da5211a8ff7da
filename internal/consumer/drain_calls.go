package consumer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/timing"
)

// A serverless function is frozen between drains, and a gateway may drop its pooled connections in the meantime. The
// calls before and after the fetch loop therefore need short timeouts and retries, too.

// drainRetryTime is how long a call is retried after its first failure.
const drainRetryTime = 30 * time.Second

// DrainCalls retries a drain's store calls outside the fetch loop. Each call must be idempotent.
type DrainCalls struct {
	Logger *slog.Logger

	until    time.Time // keep retrying at least until then
	callTime timing.CallTime
}

// Call is like Repeat, but gives each attempt an adaptive timeout.
func (c *DrainCalls) Call(ctx context.Context, call func(context.Context) error) error {
	return c.Repeat(ctx, func(ctx context.Context) error {
		timed, end := c.callTime.WithTimeout(ctx, timing.MaxCallTime)
		defer end()
		return call(timed)
	})
}

// Repeat retries call until the store answers. It returns ErrUnavailable if it gives up or ctx's deadline passes. If
// ctx is cancelled during the first call, it returns ctx's error.
func (c *DrainCalls) Repeat(ctx context.Context, call func(context.Context) error) error {
	failure := call(ctx)
	switch {
	case !errkind.IsTemporary(failure):
		return failure
	case errors.Is(ctx.Err(), context.Canceled):
		return ctx.Err()
	case ctx.Err() == nil:
		c.Logger.WarnContext(ctx, "the store fails; the drain tries again", "error", failure)
	}
	until := timing.Later(c.until, time.Now().Add(drainRetryTime))
	for failures := 1; ctx.Err() == nil && time.Now().Before(until); failures++ {
		timing.WaitUnlessEnded(timing.StoreBackoff.Delay(failures), ctx.Done())
		err := call(ctx)
		if !errkind.IsTemporary(err) {
			return err
		}
		if ctx.Err() == nil { // otherwise, the previous error is more informative
			failure = err
		}
	}
	return markUnavailable(failure)
}

func markUnavailable(err error) error {
	if errors.Is(err, errkind.ErrUnavailable) {
		return err
	}
	return fmt.Errorf("%w: check the database and the network: %w", errkind.ErrUnavailable, err)
}

// checkDrain returns an error if a drain reached its deadline without a single successful fetch.
func (r *Run) checkDrain() error {
	if r.drain == nil || r.hasWorked.Load() || !errors.Is(r.drain.stopCause(), context.DeadlineExceeded) {
		return nil
	}
	if err := r.Health.Status(nil).Err; err != nil {
		return markUnavailable(err)
	}
	return nil
}
