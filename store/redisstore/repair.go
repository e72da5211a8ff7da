package redisstore

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// Repair and Seek change a group from outside a fetch, on behalf of an operator, a circuit breaker or a limiter. A
// script blocks all other Redis clients, so each call does a bounded amount of work and reports what is left, and this
// file repeats the call until nothing is. A large change is therefore not atomic. If it fails partway through, the
// caller must get rheo.ErrAmbiguous (see errorAfter).

var (
	replayScript        = loadScript("replay")
	discardScript       = loadScript("discard")
	changeWaitingScript = loadScript("change_waiting")
	seekGroupScript     = loadScript("seek_group")
)

// Repair implements [rheo.Store].
func (rs *redisStore) Repair(ctx context.Context, r store.RepairRequest) (int64, error) {
	g, err := rs.findGroup(ctx, r.Stream, r.Group)
	if err == nil && r.Ranges == nil { // nil means all partitions, so the cached partition count won't do
		g, err = rs.reloadGroup(ctx, r.Stream, r.Group, "")
	}
	if err != nil {
		return 0, err
	}
	if r.Action == store.OpenKeys {
		return rs.openKeys(ctx, g, r.Keys)
	}
	if r.Action == store.Wake && len(r.Keys) > 0 && r.Ranges == nil {
		return rs.wakeKeys(ctx, g, r.Keys)
	}
	return rs.repairRanges(ctx, g, r)
}

// repairRanges runs the action's script on all the affected partitions together, and repeats until no range is left.
func (rs *redisStore) repairRanges(ctx context.Context, g *group, r store.RepairRequest) (int64, error) {
	left := make(map[int][]store.Range) // by partition
	for _, p := range storeparts.RepairPartitions(r, len(g.keys)) {
		if ranges := storeparts.RepairRanges(r, p); len(ranges) > 0 {
			left[p] = slices.Clone(ranges)
		}
	}
	var count int64
	steps := 0 // the number of successful script calls
	for len(left) > 0 {
		partitions := slices.Sorted(maps.Keys(left))
		calls := make([]*call, len(partitions))
		for i, p := range partitions {
			c, err := rs.newRepairCall(g, p, &r, left[p])
			if err != nil {
				return 0, err
			}
			calls[i] = c
		}
		succeeded, err := rs.runOnGroup(ctx, mayChange, g, partitions, calls...)
		steps += succeeded
		if succeeded > 0 {
			rs.hubs.Stream(r.Stream).Wake()
		}
		if err != nil {
			return 0, errorAfter(steps, err)
		}
		for i, p := range partitions {
			var changedEvents, firstLeft, lastLeft int64
			if !scanReply(calls[i].reply, &changedEvents, &firstLeft, &lastLeft) {
				return 0, calls[i].script.unexpectedReply()
			}
			count += changedEvents
			left[p] = clipRanges(left[p], firstLeft, lastLeft)
			if len(left[p]) == 0 {
				delete(left, p)
			}
		}
	}
	return count, nil
}

// newRepairCall returns a call for a limited number of a partition's ranges. replay.lua works backwards and gets the
// last ranges, and the other scripts get the first.
func (rs *redisStore) newRepairCall(g *group, partition int, r *store.RepairRequest, ranges []store.Range) (*call, error) {
	const most = 2000 // ranges per call, to avoid blocking the server
	first := ranges[:min(most, len(ranges))]
	last := ranges[max(0, len(ranges)-most):]
	keys := &g.keys[partition]
	action := r.Action
	switch action {
	case store.Replay, store.Redrive:
		args := appendRanges(last, g.name, formatBool(action == store.Redrive),
			rs.testTime(), formatInt(r.LockToken), formatInt(store.LockMargin.Milliseconds()))
		return newCall(replayScript, keys.all(), args...), nil
	case store.Discard:
		return newCall(discardScript, []string{keys.dead, keys.state}, appendRanges(first)...), nil
	case store.RetryNow, store.Wake, store.GiveUp, store.GiveUpInFlight:
		return newCall(changeWaitingScript, keys.all(), appendRanges(first, g.name, rs.testTime(), string(action))...), nil
	}
	return nil, fmt.Errorf("%w: repair action %q is unknown", rheo.ErrInvalid, action)
}

func appendRanges(ranges []store.Range, args ...any) []any {
	for _, r := range ranges {
		args = append(args, formatInt(min(r.From, maxSequence)), formatInt(min(r.To, maxSequence-1)))
	}
	return args
}

// clipRanges clips the ranges to [from, to] in place, and drops those that become empty.
func clipRanges(ranges []store.Range, from, to int64) []store.Range {
	clipped := ranges[:0]
	for _, r := range ranges {
		r.From = max(r.From, from)
		r.To = min(r.To, to)
		if r.From <= r.To {
			clipped = append(clipped, r)
		}
	}
	return clipped
}

// Seek implements [rheo.Store]. If Redis has lost the group's progress, Seek recreates it, unless the group was
// deleted.
func (rs *redisStore) Seek(ctx context.Context, stream, group string, after []int64) error {
	g, err := rs.findGroup(ctx, stream, group)
	if err == nil {
		err = storeparts.CheckPartitions(len(after), len(g.keys))
	}
	if err != nil {
		return err
	}
	succeeded, err := rs.moveGroup(ctx, g, after, false)
	if errorCode(err) == codeLostGroup {
		if g, err = rs.loadGroup(ctx, g.stream, group); err != nil {
			return errorAfter(succeeded, err)
		}
		succeeded, err = rs.moveGroup(ctx, g, after, true)
	}
	if succeeded > 0 {
		rs.hubs.Stream(stream).Wake()
	}
	return errorAfter(succeeded, rs.explainLoss(ctx, g.stream, group, err))
}

// moveGroup runs seek_group.lua on every partition, and returns the number of successful calls. If mayCreate is true,
// the script recreates the group in partitions that have lost it.
func (rs *redisStore) moveGroup(ctx context.Context, g *group, after []int64, mayCreate bool) (succeeded int, err error) {
	limits := formatLimits(&g.record.Config)
	calls := make([]*call, len(g.keys))
	for p := range calls {
		calls[p] = newCall(seekGroupScript, g.keys[p].all(), append(rs.groupArgs(g, after[p]), formatBool(mayCreate), limits)...)
	}
	return rs.runSteps(ctx, calls)
}
