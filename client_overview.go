package rheo

import (
	"context"
	"fmt"
	"maps"
	"slices"
)

// A service with one stream per tenant has thousands of streams, and querying them one by one at 10 ms per round trip
// would take the dashboard a minute. The calls in this file describe any number of streams in a few round trips.

// Surveyor is an optional interface for a [Store] that can describe many streams in a fixed number of round trips.
// Without it, the client queries one stream at a time, which is good enough for an in-process store.
type Surveyor interface {
	// GroupsOf describes all groups of the named streams, or of all streams if there are no names, sorted by stream and
	// name. It leaves out names that do not exist.
	GroupsOf(ctx context.Context, streams ...string) ([]GroupInfo, error)
	// CountScheduledOf returns the number of scheduled events of each named stream. It may leave out streams that have
	// none, or do not exist.
	CountScheduledOf(ctx context.Context, streams ...string) (map[string]int64, error)
}

// Groups describes the groups of the named streams, or of all streams if no names are given, sorted by stream and
// name. Unknown streams are omitted. Prefer it to calling [Stream.Groups] in a loop: it takes a few round trips
// regardless of the number of streams, plus one for each group that has a throttle or a temporarily paused key.
func (c *Client) Groups(ctx context.Context, streams ...string) ([]GroupInfo, error) {
	infos, err := c.describeGroups(ctx, streams)
	completeCounts(infos)
	if err == nil {
		err = c.completeGroups(ctx, infos)
	}
	if err != nil {
		return nil, fmt.Errorf("rheo: list groups: %w", err)
	}
	return infos, nil
}

func (c *Client) describeGroups(ctx context.Context, names []string) ([]GroupInfo, error) {
	names, err := c.checkStreamNames(ctx, names)
	if err != nil {
		return nil, err
	}
	return c.store.GroupsOf(ctx, names...)
}

// ScheduleInfos is like [Stream.ScheduleInfo], but covers any number of streams in a few round trips. The result
// omits streams that do not exist or have nothing scheduled.
func (c *Client) ScheduleInfos(ctx context.Context, streams ...string) (map[string]ScheduleInfo, error) {
	infos, err := c.describeSchedules(ctx, streams)
	if err != nil {
		return nil, fmt.Errorf("rheo: describe scheduled events: %w", err)
	}
	return infos, nil
}

func (c *Client) describeSchedules(ctx context.Context, names []string) (map[string]ScheduleInfo, error) {
	names, err := c.checkStreamNames(ctx, names)
	if err != nil || len(names) == 0 {
		return nil, err
	}
	if err := c.store.checkScheduler(); err != nil {
		return nil, err
	}
	counts, err := c.store.CountScheduledOf(ctx, names...)
	maps.DeleteFunc(counts, func(_ string, n int64) bool { return n == 0 })
	if err != nil || len(counts) == 0 {
		return nil, err
	}
	next, now, err := c.store.NextScheduled(ctx, slices.Sorted(maps.Keys(counts)))
	if err != nil {
		return nil, err
	}
	infos := make(map[string]ScheduleInfo, len(next))
	for name, first := range next {
		infos[name] = ScheduleInfo{Waiting: counts[name], Next: first, Late: max(0, now.Sub(first))}
	}
	return infos, nil
}

// findNextScheduled is like ScheduleInfos, but leaves Waiting zero, because counting scans all scheduled events.
// Package diagnosis calls it through internal_hooks.go.
func (c *Client) findNextScheduled(ctx context.Context, streams []string) (map[string]ScheduleInfo, error) {
	streams, err := c.checkStreamNames(ctx, streams)
	if err != nil || len(streams) == 0 || !c.store.canSchedule() {
		return nil, err
	}
	next, now, err := c.store.NextScheduled(ctx, streams)
	if err != nil {
		return nil, fmt.Errorf("rheo: describe scheduled events: %w", err)
	}
	infos := make(map[string]ScheduleInfo, len(next))
	for name, first := range next {
		infos[name] = ScheduleInfo{Next: first, Late: max(0, now.Sub(first))}
	}
	return infos, nil
}

// checkStreamNames validates the names, and returns them sorted and without duplicates, or nil if there are none.
func (c *Client) checkStreamNames(ctx context.Context, names []string) ([]string, error) {
	for _, name := range names {
		if err := c.Stream(name).checkCall(ctx); err != nil {
			return nil, err
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names))), c.checkCall(ctx)
}
