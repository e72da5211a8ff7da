package storehook

import (
	"context"
	"time"
)

type monitoringKey struct{}

// MarkMonitoring marks the store calls of a scrape or a dashboard page. These stop reading when their time is up, which
// is not a failure of the store, so observers see the interrupted calls as canceled.
func MarkMonitoring(ctx context.Context) context.Context {
	return context.WithValue(ctx, monitoringKey{}, true)
}

// IsMonitoringOver reports whether ctx comes from [MarkMonitoring] and has run out of time.
func IsMonitoringOver(ctx context.Context) bool {
	const margin = 250 * time.Millisecond // a driver or server that knows the deadline gives up just before it
	deadline, hasDeadline := ctx.Deadline()
	isOver := ctx.Err() != nil || hasDeadline && time.Until(deadline) < margin
	return isOver && ctx.Value(monitoringKey{}) != nil
}
