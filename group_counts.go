package rheo

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/rheo-go/rheo/internal/rates"
)

// Each unfinished event is in exactly one of five counts: NotReached, Ready, InFlight, WaitingForTime and
// WaitingForKey. Retrying overlaps them, and Behind is a part of Retrying.
//
// A store can tell most of the five apart by its own state. But whether an event
// without a delay is ready or waits for its key depends on the keys of all events before it, and reading these would cost as much as the
// backlog is long. So a store may mark a partition as Estimated, and this file corrects the estimate by the settings of the group.
// The correction assumes that the keys are busy, so a store that has found idle keys also sets EstimatedByKey.
//
// The lag views of PostgreSQL and MySQL repeat these rules. TestLagViewHasTheCountsOfInfo compares them.

// completeGroups adds what a store keeps apart from its groups: their processes and throttles. It follows completeCounts.
func (c *Client) completeGroups(ctx context.Context, infos []GroupInfo, askedAt time.Time) error {
	if err := c.addProcesses(ctx, infos, askedAt); err != nil {
		return err
	}
	for i := range infos {
		if err := c.addThrottle(ctx, &infos[i]); err != nil {
			return err
		}
	}
	return nil
}

// addThrottle sets ThrottledUntil to the end of the whole group's throttle, or to zero. The store has put
// Limits.WaitsUntil there, which may also be the end of the wait of a single key.
func (c *Client) addThrottle(ctx context.Context, info *GroupInfo) error {
	if info.ThrottledUntil.IsZero() {
		return nil
	}
	info.ThrottledUntil = time.Time{}
	read, err := c.Stream(info.Stream).Group(info.Name).newLimitRecords(info.ID).Read(ctx, rates.Group)
	if errors.Is(err, ErrUnsupported) || errors.Is(err, ErrRefused) || errors.Is(err, ErrNotFound) {
		return nil // for example, the role of a monitor may not read the records, or somebody has just deleted the group
	}
	if err != nil {
		return err
	}
	until := read.States[rates.Group].ThrottledUntil
	if until > read.Now {
		info.ThrottledUntil = until.UTC()
		info.Claimable = 0
	}
	return nil
}

// completeCounts finishes the counts of groups that a store has described, and sums them up.
func completeCounts(groups []GroupInfo) {
	for i := range groups {
		groups[i].completeCounts()
	}
}

func (info *GroupInfo) completeCounts() {
	var sum PartitionInfo
	var claimable int64
	for i := range info.Partitions {
		p := &info.Partitions[i]
		if p.NotReached+p.Ready+p.InFlight+p.WaitingForTime+p.WaitingForKey != p.Unfinished {
			p.deriveCounts()
		}
		if p.Estimated && !p.EstimatedByKey {
			info.estimateKeyWaits(p)
		}
		claimable += info.countClaimable(p)
		sum.NotReached += p.NotReached
		sum.Ready += p.Ready
		sum.WaitingForTime += p.WaitingForTime
		sum.WaitingForKey += p.WaitingForKey
		sum.Estimated = sum.Estimated || p.Estimated
	}
	info.NotReached = sum.NotReached
	info.Ready = sum.Ready
	info.WaitingForTime = sum.WaitingForTime
	info.WaitingForKey = sum.WaitingForKey
	info.Estimated = sum.Estimated
	info.Claimable = claimable
	if rate := info.Config.Rate; rate.Events > 0 && rate.Per > 0 {
		info.Claimable = min(claimable, int64(math.Ceil(float64(rate.Events)/rate.Per.Seconds())))
	}
	if limit := int64(info.Config.MaxConcurrent); limit > 0 {
		info.Claimable = min(info.Claimable, max(limit-info.InFlight, 0))
	}
}

// deriveCounts is for a store that reports only Unfinished, InFlight and Retrying, and perhaps Behind.
func (p *PartitionInfo) deriveCounts() {
	p.NotReached = p.Unfinished - p.InFlight - p.Retrying
	p.Ready = p.Behind
	p.WaitingForTime = p.Retrying - p.Behind
	p.WaitingForKey = 0
	p.Estimated = p.Retrying > 0
}

// estimateKeyWaits moves events between Ready and WaitingForKey. The store has counted an event without a delay as ready, unless it is in a
// queue of its key that does not have its turn.
func (info *GroupInfo) estimateKeyWaits(p *PartitionInfo) {
	c := &info.Config
	isBusy := p.InFlight+p.WaitingForTime > 0
	open := p.Ready + p.WaitingForKey
	switch {
	case isBusy && c.Ordering == OrderingPartition:
		p.WaitingForKey = open
	case isBusy && c.Ordering == OrderingKey, p.InFlight > 0 && c.MaxPerKey > 0:
		p.WaitingForKey = min(p.Behind, open)
	case !info.HasLimits:
		p.WaitingForKey = 0
		p.Estimated = p.WaitingForTime > 0 || c.Ordering == OrderingKey || c.MaxPerKey > 0
	case c.Rate.Events > 0 && c.RatePerKey.Events <= 0 && p.Ready > 0: // a rate keeps all events in such queues
		p.WaitingForKey = 0
	}
	p.Ready = open - p.WaitingForKey
}

// countClaimable returns how many events of a partition one more consumer could lease.
func (info *GroupInfo) countClaimable(p *PartitionInfo) int64 {
	switch {
	case info.Paused != "":
		return 0
	case info.Config.Ordering == OrderingPartition && p.InFlight+p.WaitingForTime+p.WaitingForKey > 0:
		return 0
	case p.Blocked != "":
		return p.Ready
	}
	return p.NotReached + p.Ready
}

// cursorOf returns the last sequence that the group has had. All later events are unfinished, and neither in flight nor waiting.
func cursorOf(p *PartitionInfo) int64 { return p.Last - (p.Unfinished - p.InFlight - p.Retrying) }
