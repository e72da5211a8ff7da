package consumer

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker"
	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/rates/semaphore"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// This file only connects a consumer to its circuit breaker. All the rules belong in package breaker.

func (r *Consumer) newBreaker(o *Options) *breaker.Breaker {
	return breaker.New(&breaker.Config{
		Owner: breakerOwner{r.Run}, Leases: r.leases, Calls: r.fetches, Logger: r.report.logger,
		Capacity: r.countCapacity, CountBusy: r.demand.countBusy, MaxInFlight: o.MaxInFlight,
		HasOneHandler: o.Concurrency == 1, HasBatches: r.handlers.Batch != nil,
		CanWake: r.Client.store.Capabilities().WakesHeld,
		Events:  r.wakeups.events, Plans: r.wakeups.plans,
	})
}

func (r *Consumer) countCapacity() breaker.Capacity {
	handlers := min(r.Concurrency, r.demand.maxInFlight)
	c := breaker.Capacity{Handlers: handlers, ForSlow: semaphore.CountForSlow(handlers), ForFailing: semaphore.CountForFailing(handlers)}
	if share, ok := r.slots.Share(); ok {
		limit := r.slots.Limit()
		reserve := limit - semaphore.CountForSlow(limit) // while calls fail, the share has a larger one
		c.Handlers = min(c.Handlers, share.Places)
		c.ForSlow = min(c.ForSlow, max(share.ForSlow, share.Places-reserve))
		c.ForFailing = min(c.ForFailing, share.ForSlow, semaphore.CountForFailing(limit))
	}
	return c
}

// ListHolds returns the run's holds; see [circuits.Circuits.ListHolds].
func (r *Run) ListHolds() []circuits.Hold { return r.breaker.ListHolds() }

// breakerOwner implements [breaker.Owner].
type breakerOwner struct{ run *Run }

func (o breakerOwner) DescribeGroup() circuits.Group {
	config := o.run.config.Load()
	group := circuits.Group{
		MaxAttempts: o.run.MaxAttempts(), MinRetryDelay: config.MinRetryDelay, MaxRetryDelay: config.MaxRetryDelay,
		Failed: o.run.failedEvents.Load(), LimitsKeys: config.MaxPerKey > 0,
	}
	if config.Ordering == byPartition {
		group.OrderedPartitions = o.run.partitionCount
	}
	return group
}

func (o breakerOwner) ReadProgress(ctx context.Context) (breaker.Progress, error) {
	info, err := o.run.describeGroup(ctx)
	if err != nil {
		return breaker.Progress{}, err
	}
	failedOrDeferred := info.Retrying - info.Behind // Behind events are only waiting for their turn
	fetchedNotAcked := info.Retrying + info.InFlight + info.DeadLetters
	return breaker.Progress{
		Waiting: failedOrDeferred, Behind: info.Behind, InFlight: info.InFlight, Open: fetchedNotAcked, Peers: o.run.countPeers(ctx),
		IsOrdered: o.run.hasOrdering(),
	}, nil
}

func (o breakerOwner) Repair(ctx context.Context, request store.RepairRequest) (int64, error) {
	return o.run.repairGroup(ctx, request)
}

func (o breakerOwner) SaveHolds(ctx context.Context, named []circuits.Hold, more int, keepFor time.Duration) error {
	return o.run.Group.SaveHolds(ctx, named, more, keepFor)
}

func (o breakerOwner) Submit(batch ...lease.Settlement) { o.run.submit(batch...) }

func (o breakerOwner) Notify(ctx context.Context, kind observe.Kind, err error) {
	o.run.report.sendNotice(ctx, kind, err)
}
