package maintenance

import (
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/timing"
)

// These constants control how long a process waits before it checks for due scheduled events again. If it knows when
// the next event is due, it waits only until then, but at least MinDueWait. Package rheo also uses the exported
// constants to pace recurring events.
const (
	MinDueWait  = 100 * time.Millisecond // lets events that are due in quick succession share a commit
	busyDueWait = 250 * time.Millisecond // applies for busyDueTime after events were due, as more may follow soon
	IdleDueWait = time.Second
	busyDueTime = 5 * time.Second
)

// appendDueEvents serves every stream that has a run in this process. While nothing is due, it costs one store call per
// second.
func appendDueEvents(ctx context.Context, c *Config) {
	failures := FailureLog{Logger: c.Logger, Message: "cannot append scheduled events; trying again every second"}
	var lastDue time.Time
	for {
		wait, wasDue, err := appendDueOnce(ctx, c)
		if !errors.Is(err, errkind.ErrUnsupported) {
			c.noteResult(ctx, &failures, err)
		}
		if wasDue && err == nil {
			lastDue = time.Now()
		}
		if time.Since(lastDue) < busyDueTime {
			wait = min(wait, busyDueWait)
		}
		timing.WaitUnlessEnded(min(wait, MinDueWait), ctx.Done())
		select {
		case <-ctx.Done():
			return
		case <-c.ScheduledSoon:
		case <-time.After(wait - MinDueWait):
		}
	}
}

// appendDueOnce appends one batch for each stream that has due events, and returns how long to wait before the next
// round.
func appendDueOnce(ctx context.Context, c *Config) (wait time.Duration, wasDue bool, failure error) {
	names := c.listRunningStreams()
	limited, cancel := context.WithTimeout(ctx, timing.MaxCallTime)
	next, now, err := c.Store.PollScheduled(limited, names, IdleDueWait)
	cancel()
	if err != nil {
		return IdleDueWait, false, err
	}
	wait = IdleDueWait
	for name, first := range next {
		if first.After(now) {
			wait = min(wait, max(MinDueWait, first.Sub(now)))
			continue
		}
		limited, cancel := context.WithTimeout(ctx, timing.MaxCallTime)
		appended, more, err := c.Client.AppendDue(limited, name, first, now)
		cancel()
		wasDue = true
		switch {
		case errors.Is(err, errkind.ErrNotFound): // the stream was deleted, so its consumers are about to stop
		case err != nil:
			failure = err
		case more && appended > 0:
			wait = 0
		case appended > 0:
			wait = min(wait, MinDueWait)
		}
	}
	return wait, wasDue, failure
}
