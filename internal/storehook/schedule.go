package storehook

import (
	"context"
	"time"
)

// SchedulePoller is implemented by a rheo.Scheduler for which it is cheaper to look only a little way ahead.
type SchedulePoller interface {
	// PollScheduled is like NextScheduled, but may omit the streams that have nothing due within the given time.
	PollScheduled(ctx context.Context, streams []string, within time.Duration) (next map[string]time.Time, now time.Time, err error)
}
