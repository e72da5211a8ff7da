package consumer

import (
	"context"

	"github.com/rheo-go/rheo/store"
)

// This file connects a drain (drain.go) with its run. It answers the questions, and the drain decides.

// drainOwner has the calls of a [Drain] to its run. Any goroutine may call groupConfig, and only the fetch loop the others.
type drainOwner interface {
	groupConfig() *GroupConfig
	// readPartitions returns nothing if the store fails, or the group has been replaced. The next fetch reports that.
	readPartitions(ctx context.Context) []PartitionInfo
	// fetchOnlyFrom replaces the partitions of further fetches. An empty list means all.
	fetchOnlyFrom(partitions []int)
	// retryNow ends the delay of events that have failed.
	retryNow(ctx context.Context, ranges map[int][]store.Range) error
	// isDisturbed reports whether the run cannot tell what is due: suspects are handled, its Health has an error, or it
	// has yet to learn its slots. Drain.chooseStep does not end the drain meanwhile.
	isDisturbed() bool
	hasOwnRate() bool // ConsumerOptions.RateLimit
	isLimited() bool  // by the limiter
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
