package storetest

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/wrapped"
	"github.com/rheo-go/rheo/store"
)

// The crowd is a set of delayed events at the start of each partition (see crowded.go). These methods keep it waiting
// in every group, and hide it from all results.

func (c crowdedStore) EnsureGroup(ctx context.Context, stream, name string, config rheo.GroupConfig, after []int64) error {
	existing, err := c.Store.Groups(ctx, stream, name)
	if err != nil {
		return err
	}
	if err := c.Store.EnsureGroup(ctx, stream, name, config, shiftAll(after)); err != nil || len(existing) > 0 {
		return err
	}
	return c.openCrowd(ctx, stream, name)
}

func (c crowdedStore) Seek(ctx context.Context, stream, group string, after []int64) error {
	if err := c.Store.Seek(ctx, stream, group, shiftAll(after)); err != nil {
		return err
	}
	return c.openCrowd(ctx, stream, group)
}

// openCrowd delays the crowd in a group that was just created or repositioned. It skips groups with OrderingPartition,
// which the crowd would block, and partitions whose crowd has been trimmed.
func (c crowdedStore) openCrowd(ctx context.Context, stream, group string) error {
	groups, err := c.Store.Groups(ctx, stream, group)
	if err != nil || groups[0].Config.Ordering == rheo.OrderingPartition {
		return err
	}
	info, err := c.findStream(ctx, stream)
	if err != nil {
		return err
	}
	for partition, first := range info.First {
		if first > 1 {
			continue
		}
		if err := c.delayAgain(ctx, stream, group, partition, crowdSize); err != nil {
			return err
		}
	}
	return nil
}

// delayAgain replays the first n events of the crowd, fetches them, and releases them with a year's delay.
func (c crowdedStore) delayAgain(ctx context.Context, stream, group string, partition, n int) error {
	ranges := map[int][]store.Range{partition: {{From: 1, To: int64(n)}}}
	if _, err := c.Store.Repair(ctx, store.RepairRequest{Stream: stream, Group: group, Action: store.Replay, Ranges: ranges}); err != nil {
		return err
	}
	for n > 0 {
		deliveries, report, err := c.Store.Fetch(ctx, store.FetchRequest{
			Stream: stream, Group: group, Consumer: "crowd", Partitions: []int{partition}, Max: n, LeaseDuration: leaseDuration, OpenFirst: true,
		})
		if err != nil {
			return err
		}
		if len(deliveries) == 0 && report.Skipped == 0 || slices.ContainsFunc(deliveries, func(d *rheo.Delivery) bool { return d.Sequence > crowdSize }) {
			return fmt.Errorf("a fetch after the replay of the crowd has returned the events %v", sequencesOf(deliveries))
		}
		releases := settlementsOf(store.Settlement{Outcome: store.Release, Delay: store.MaxDelay}, deliveries...)
		if err := joinErrors(c.Store.Settle(ctx, store.SettleRequest{Stream: stream, Group: group, Settlements: releases})); err != nil {
			return err
		}
		n -= len(deliveries)
	}
	return nil
}

// parkWaiting makes the store move the test case's waiting events into the same structure as the crowd. Only a fetch
// triggers that move, so parkWaiting refetches one event of the crowd. It skips partitions in which one of the case's
// events is due, because the fetch could take that event.
func (c crowdedStore) parkWaiting(ctx context.Context, stream, group string, partitions []int) error {
	for _, partition := range partitions {
		crowd, others, err := c.listPending(ctx, stream, group, partition)
		if err != nil {
			return err
		}
		hasDue := slices.ContainsFunc(others, func(e store.PendingEvent) bool { return e.Until.IsZero() })
		if crowd == 0 || len(others) == 0 || hasDue {
			continue
		}
		if err := c.delayAgain(ctx, stream, group, partition, 1); err != nil {
			return err
		}
	}
	return nil
}

// listPending counts the crowd's pending events in a partition, and lists the other pending events. It fails if only
// part of the crowd is pending.
func (c crowdedStore) listPending(ctx context.Context, stream, group string, partition int) (crowd int64, others []store.PendingEvent, err error) {
	events, err := c.Store.Pending(ctx, store.PendingRequest{Stream: stream, Group: group, AfterPartition: partition, Limit: store.MaxBatch})
	for _, e := range events {
		switch {
		case e.Partition != partition:
		case e.Sequence <= crowdSize:
			crowd++
		default:
			others = append(others, e)
		}
	}
	if crowd != 0 && crowd != crowdSize {
		return 0, nil, fmt.Errorf("only %d of the %d events of the crowd are pending", crowd, crowdSize)
	}
	return crowd, others, err
}

func (c crowdedStore) Groups(ctx context.Context, stream string, names ...string) ([]rheo.GroupInfo, error) {
	infos, err := c.Store.Groups(ctx, stream, names...)
	for i := range infos {
		if err := c.hideCrowd(ctx, &infos[i]); err != nil {
			return nil, err
		}
	}
	return infos, err
}

// hideCrowd rewrites info as if the group had no crowd. The unfinished crowd keeps the real frontier (committed offset)
// from advancing, so the case's frontier is derived from the pending events.
func (c crowdedStore) hideCrowd(ctx context.Context, info *rheo.GroupInfo) error {
	var sums rheo.GroupInfo
	for i := range info.Partitions {
		p := &info.Partitions[i]
		crowd, others, err := c.listPending(ctx, info.Stream, info.Name, p.Partition)
		if err != nil {
			return err
		}
		p.Unfinished -= crowd
		p.Retrying -= crowd
		p.WaitingForTime -= crowd
		if p.WaitingForTime < 0 { // the store has estimated that the crowd is due
			p.Ready += p.WaitingForTime
			p.WaitingForTime = 0
		}
		p.PutOff = max(p.PutOff-crowd, 0) // some stores don't count deferred events
		if len(others) > 0 {
			p.Frontier = others[0].Sequence - 1
		} else if crowd > 0 {
			p.Frontier = p.Last - p.Unfinished
		}
		p.Frontier -= crowdSize
		p.Last -= crowdSize
		p.Lag = max(p.Last-p.Frontier, 0)
	}
	sums.Partitions = info.Partitions
	storeparts.SumPartitions(&sums)
	info.Lag = sums.Lag
	info.Unfinished = sums.Unfinished
	info.Retrying = sums.Retrying
	info.PutOff = sums.PutOff
	return nil
}

// Fetch sets OpenFirst so that redeliveries come before new events, as the cases expect. In a crowded partition, new
// events would otherwise get half of each fetch.
func (c crowdedStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	r.OpenFirst = true
	deliveries, report, err := c.Store.Fetch(ctx, r)
	for _, d := range deliveries {
		if d.Sequence <= crowdSize {
			return nil, report, fmt.Errorf("event %d of the crowd has come before its time", d.Sequence)
		}
		d.Sequence -= crowdSize
		d.Lease.Sequence -= crowdSize
	}
	for i := range report.Dead {
		report.Dead[i].From -= crowdSize
		report.Dead[i].To -= crowdSize
	}
	return deliveries, report, err
}

func shiftLeases(leases []store.Lease) []store.Lease {
	leases = slices.Clone(leases)
	for i := range leases {
		leases[i].Sequence = shift(leases[i].Sequence)
	}
	return leases
}

func (c crowdedStore) Renew(ctx context.Context, r store.RenewRequest) ([]error, error) {
	r.Leases = shiftLeases(r.Leases)
	return c.Store.Renew(ctx, r)
}

func (c crowdedStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	r.Settlements = slices.Clone(r.Settlements)
	var delayed []int
	for i := range r.Settlements {
		s := &r.Settlements[i]
		s.Lease.Sequence = shift(s.Lease.Sequence)
		if s.After != 0 {
			s.After = shift(s.After)
		}
		if s.Delay > 0 && !slices.Contains(delayed, s.Lease.Partition) {
			delayed = append(delayed, s.Lease.Partition)
		}
	}
	results, err := c.Store.Settle(ctx, r)
	if err != nil {
		return nil, err
	}
	return results, c.parkWaiting(ctx, r.Stream, r.Group, delayed)
}

func (c crowdedStore) FinishTx(ctx context.Context, stream, group string, leases []store.Lease) error {
	if finisher, ok := c.Store.(store.TxFinisher); ok {
		return finisher.FinishTx(ctx, stream, group, shiftLeases(leases))
	}
	return nil
}

func (c crowdedStore) Pending(ctx context.Context, r store.PendingRequest) (page []store.PendingEvent, err error) {
	r.AfterSequence = shift(r.AfterSequence)
	for limit := r.Limit; len(page) < limit; {
		r.Limit = limit - len(page)
		events, err := c.Store.Pending(ctx, r)
		if err != nil || len(events) == 0 {
			return page, err
		}
		for _, e := range events {
			r.AfterPartition = e.Partition
			r.AfterSequence = max(e.Sequence, crowdSize)
			if e.Sequence > crowdSize {
				e.Sequence -= crowdSize
				page = append(page, e)
			}
		}
	}
	return page, nil
}

func (c crowdedStore) Repair(ctx context.Context, r store.RepairRequest) (int64, error) {
	if r.Action == store.OpenKeys { // this action takes no ranges
		return c.Store.Repair(ctx, r)
	}
	if r.Ranges == nil {
		info, err := c.findStream(ctx, r.Stream)
		if err != nil {
			return 0, err
		}
		r.Ranges = make(map[int][]store.Range)
		for partition := range info.Last {
			r.Ranges[partition] = []store.Range{{From: 1, To: math.MaxInt32}}
		}
	}
	r.Ranges = shiftRanges(r.Ranges)
	return c.Store.Repair(ctx, r)
}

func (c crowdedStore) DeadLetters(ctx context.Context, stream, group string, after *rheo.DeadLetter, limit int) ([]rheo.DeadLetter, error) {
	if after != nil {
		shifted := *after
		shifted.Sequence = shift(after.Sequence)
		after = &shifted
	}
	letters, err := c.Store.DeadLetters(ctx, stream, group, after, limit)
	for i := range letters {
		letters[i].Sequence -= crowdSize
	}
	return letters, err
}

// Limit records contain no sequences, so the following methods simply forward the call.

func (c crowdedStore) ReadLimits(ctx context.Context, r store.ReadLimitsRequest) ([]store.LimitRecord, time.Time, error) {
	keeper, ok := wrapped.As[store.LimitKeeper](c.Store)
	if !ok {
		return nil, time.Time{}, rheo.ErrUnsupported
	}
	return keeper.ReadLimits(ctx, r)
}

func (c crowdedStore) SwapLimits(ctx context.Context, g store.LimitGroup, swaps []store.LimitSwap) ([]bool, error) {
	keeper, ok := wrapped.As[store.LimitKeeper](c.Store)
	if !ok {
		return nil, rheo.ErrUnsupported
	}
	return keeper.SwapLimits(ctx, g, swaps)
}

func (c crowdedStore) RemoveLimits(ctx context.Context, g store.LimitGroup, limit int) (int, error) {
	keeper, ok := wrapped.As[store.LimitKeeper](c.Store)
	if !ok {
		return 0, rheo.ErrUnsupported
	}
	return keeper.RemoveLimits(ctx, g, limit)
}

func (c crowdedStore) AnnounceLimits(ctx context.Context, g store.LimitGroup, a store.Announcement) error {
	keeper, ok := wrapped.As[store.LimitKeeper](c.Store)
	if !ok {
		return rheo.ErrUnsupported
	}
	return keeper.AnnounceLimits(ctx, g, a)
}
