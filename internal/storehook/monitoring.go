package storehook

import (
	"context"
	"time"
)

type monitoringKey struct{}

// MarkMonitoring marks the store calls of a metrics scrape or a dashboard page. Those readers simply stop when their
// time is up, so observers see the interrupted calls as cancelled rather than failed.
func MarkMonitoring(ctx context.Context) context.Context {
	return context.WithValue(ctx, monitoringKey{}, true)
}

// IsMonitoringOver reports whether ctx was marked by [MarkMonitoring] and has run out of time.
func IsMonitoringOver(ctx context.Context) bool {
	// A driver or server that knows the deadline gives up shortly before it.
	const margin = 250 * time.Millisecond
	deadline, hasDeadline := ctx.Deadline()
	isOver := ctx.Err() != nil || hasDeadline && time.Until(deadline) < margin
	return isOver && ctx.Value(monitoringKey{}) != nil
}
