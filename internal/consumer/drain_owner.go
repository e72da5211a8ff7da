package consumer

import (
	"context"

	"github.com/rheo-go/rheo/store"
)

// drainOwner is a [Drain]'s view of its run. Any goroutine may call groupConfig; the other methods belong to the fetch
// loop.
type drainOwner interface {
	groupConfig() *GroupConfig
	// readPartitions returns nil if the store fails or the group was replaced. The next fetch reports that.
	readPartitions(ctx context.Context) []PartitionInfo
	// fetchOnlyFrom restricts further fetches to the given partitions. An empty list means all.
	fetchOnlyFrom(partitions []int)
	// retryNow makes failed events due immediately.
	retryNow(ctx context.Context, ranges map[int][]store.Range) error
	// isDisturbed reports whether the run can't tell what is due, because suspects are being handled, Health has an
	// error, or it doesn't know its concurrency slots yet.
	isDisturbed() bool
	hasOwnRate() bool // ConsumerOptions.RateLimit
	isLimited() bool  // the group has shared limits
	hasIncident() bool
}

func (r *Run) groupConfig() *GroupConfig { return r.config.Load() }
func (r *Run) hasOwnRate() bool          { return r.rateLimit > 0 }
func (r *Run) isLimited() bool           { return r.limits.IsLimited() }
func (r *Run) hasIncident() bool         { return r.breaker.HasIncident() }

func (r *Run) isDisturbed() bool {
	return r.isolation.isBusy() || r.Health.Status(nil).Err != nil || r.slots.IsStarting()
}

func (r *Run) readPartitions(ctx context.Context) []PartitionInfo {
	info, err := r.describeGroup(ctx)
	if err != nil || info.ID != r.groupID {
		return nil
	}
	return info.Partitions
}

func (r *Run) retryNow(ctx context.Context, ranges map[int][]store.Range) error {
	calls := DrainCalls{Logger: r.report.logger}
	return calls.Call(ctx, func(ctx context.Context) error {
		_, err := r.repairGroup(ctx, store.RepairRequest{Action: store.RetryNow, Ranges: ranges})
		return err
	})
}
