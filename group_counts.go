package rheo

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/activity"
	"github.com/rheo-go/rheo/internal/rates"
)

// Each unfinished event is in exactly one of five counts: NotReached, Ready, InFlight, WaitingForTime and
// WaitingForKey. Retrying overlaps them, and Behind is part of Retrying.
//
// Stores know most of these counts. However, whether an event is ready or is waiting for its key depends on the keys of
// all earlier events, and reading those means scanning the backlog. A store may therefore mark a partition as
// Estimated, and this file refines the estimate from the group's settings. That refinement assumes that the keys are
// busy, so a store that has found idle keys also sets EstimatedByKey to turn it off.
//
// The lag views of PostgreSQL and MySQL duplicate these rules, and TestLagViewHasTheCountsOfInfo compares them.

// completeGroups adds each group's processes and throttle, which are stored separately. Call completeCounts first.
func (c *Client) completeGroups(ctx context.Context, infos []GroupInfo) error {
	if err := c.addProcesses(ctx, infos); err != nil {
		return err
	}
	for i := range infos {
		infos[i].setClaimable() // again, now that the processes are known
		if err := c.addThrottle(ctx, &infos[i]); err != nil {
			return err
		}
	}
	return nil
}

// addThrottle sets ThrottledUntil to the end of the group-wide throttle, or to zero. The store has filled the field
// with Limits.WaitsUntil, which may instead be the end of a single key's wait.
func (c *Client) addThrottle(ctx context.Context, info *GroupInfo) error {
	if info.ThrottledUntil.IsZero() {
		return nil
	}
	info.ThrottledUntil = time.Time{}
	read, err := c.Stream(info.Stream).Group(info.Name).newLimitRecords(info.ID).Read(ctx, rates.Group)
	if errors.Is(err, ErrUnsupported) || errors.Is(err, ErrRefused) || errors.Is(err, ErrNotFound) {
		// A monitoring role may lack access to the records, or the group may just have been deleted.
		return nil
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

// completeCounts fills in the per-partition counts that the store left out, and computes each group's totals.
func completeCounts(groups []GroupInfo) {
	for i := range groups {
		groups[i].completeCounts()
	}
}

func (info *GroupInfo) completeCounts() {
	var sum PartitionInfo
	for i := range info.Partitions {
		p := &info.Partitions[i]
		if p.NotReached+p.Ready+p.InFlight+p.WaitingForTime+p.WaitingForKey != p.Unfinished {
			p.deriveCounts()
		}
		if p.Estimated && !p.EstimatedByKey {
			info.estimateKeyWaits(p)
		}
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
	info.setClaimable()
}

func (info *GroupInfo) setClaimable() {
	limitsKeys := info.Config.Ordering == OrderingKey || info.Config.MaxPerKey > 0
	keysLackHandlers := limitsKeys && info.isSaturated()
	var claimable int64
	for i := range info.Partitions {
		claimable += info.countClaimable(&info.Partitions[i], keysLackHandlers)
	}
	info.Claimable = claimable
	if rate := info.Config.Rate; rate.Events > 0 && rate.Per > 0 {
		info.Claimable = min(claimable, int64(math.Ceil(float64(rate.Events)/rate.Per.Seconds())))
	}
	if limit := int64(info.Config.MaxConcurrent); limit > 0 {
		info.Claimable = min(info.Claimable, max(limit-info.InFlight, 0))
	}
}

// isSaturated reports whether nearly all of the group's handlers have been busy lately, according to the heartbeats.
//
// A store can't tell this from its leases. If a process with five handlers prefetches events of all eight keys, every
// key looks busy, although three of them are only waiting for a handler.
func (info *GroupInfo) isSaturated() bool {
	const (
		minBusyPercent = 85               // even with a backlog, handlers wait briefly for each fetch
		minUptime      = 10 * time.Second // a process sends its first heartbeat before it has handled anything
	)
	var busy, capacity time.Duration
	for i := range info.Processes {
		p := &info.Processes[i]
		if p.Concurrency == 0 || p.LastSeen.Sub(p.StartedAt) < minUptime {
			continue
		}
		calls := cmp.Or(p.Activity, &Activity{})
		if calls.FailedInRow < activity.SeveralFailures { // a broken process's free handlers are of no use
			busy += calls.BusyPerSecond
			capacity += time.Duration(p.Concurrency) * time.Second
		}
	}
	return capacity > 0 && 100*busy >= minBusyPercent*capacity
}

// deriveCounts is the fallback for stores that report only Unfinished, InFlight, Retrying and perhaps Behind.
func (p *PartitionInfo) deriveCounts() {
	p.NotReached = p.Unfinished - p.InFlight - p.Retrying
	p.Ready = p.Behind
	p.WaitingForTime = p.Retrying - p.Behind
	p.WaitingForKey = 0
	p.Estimated = p.Retrying > 0
}

// estimateKeyWaits corrects the store's estimate of Ready and WaitingForKey from the group's ordering and limits. The
// store counts an event as ready unless it has a delay or its key's queue is blocked.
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
	// With a group-wide rate, all events wait in per-key queues even if their key is free.
	case c.Rate.Events > 0 && c.RatePerKey.Events <= 0 && p.Ready > 0:
		p.WaitingForKey = 0
	}
	p.Ready = open - p.WaitingForKey
}

// countClaimable returns how many of a partition's events an additional consumer could lease.
func (info *GroupInfo) countClaimable(p *PartitionInfo, keysLackHandlers bool) int64 {
	reached := p.Ready
	if keysLackHandlers {
		reached += p.WaitingForKey
	}
	switch {
	case info.Paused != "":
		return 0
	case info.Config.Ordering == OrderingPartition && p.InFlight+p.WaitingForTime+p.WaitingForKey > 0:
		return 0
	case p.Blocked != "":
		return reached
	}
	return p.NotReached + reached
}

// Cursor returns the last sequence number that the group has read in the partition.
func (p *PartitionInfo) Cursor() int64 { return p.Last - (p.Unfinished - p.InFlight - p.Retrying) }
