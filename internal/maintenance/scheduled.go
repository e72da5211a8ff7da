package maintenance

import (
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/timing"
)

// How long a process waits before it looks for due events again. It never waits beyond the time of the next event that it knows,
// except for MinDueWait. Package rheo paces recurring events by the exported ones, too.
const (
	MinDueWait  = 100 * time.Millisecond // so that events that are due one after the other share a commit
	busyDueWait = 250 * time.Millisecond // for a while after events were due, because others may schedule more at short notice
	IdleDueWait = time.Second
	busyDueTime = 5 * time.Second
)

// appendDueEvents appends the due events of all streams whose groups run here. While none is due, that costs one call a second.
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

// appendDueOnce gives each stream with due events one turn. It returns the time until the next round.
func appendDueOnce(ctx context.Context, c *Config) (wait time.Duration, wasDue bool, failure error) {
	names := c.listRunningStreams()
	limited, cancel := context.WithTimeout(ctx, timing.MaxCallTime)
	next, now, err := c.Store.NextScheduled(limited, names)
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
		case errors.Is(err, errkind.ErrNotFound): // its consumers end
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
