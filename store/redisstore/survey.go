package redisstore

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
)

// Dashboards and metrics describe every group of every stream, which would be slow with a round trip per group. The
// calls in this file must take the same few round trips for any number of groups. describe.go parses the replies.

// GroupsOf implements [rheo.Surveyor].
func (rs *redisStore) GroupsOf(ctx context.Context, names ...string) (infos []rheo.GroupInfo, err error) {
	groups, err := rs.readGroupsOf(ctx, names)
	if err != nil || len(groups) == 0 {
		return nil, err
	}
	testTime := rs.testTime()
	calls := make([][]*call, len(groups))
	for i, g := range groups {
		calls[i] = g.newDescribeCalls(testTime)
	}
	_, _ = rs.runCalls(ctx, readOnly, slices.Concat(calls...)...) // each call keeps its own error
	for i, g := range groups {
		var info rheo.GroupInfo
		if firstError(calls[i]) == nil {
			info, err = rs.readDescription(ctx, g, testTime, calls[i])
		} else { // describing the group on its own either restores it or explains the error
			info, err = rs.describeGroup(ctx, g)
		}
		if errors.Is(err, rheo.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		infos = append(infos, info)
	}
	return infos, nil
}

// readGroupsOf returns the groups of the named streams, or of all streams if names is empty, sorted by stream and name.
func (rs *redisStore) readGroupsOf(ctx context.Context, names []string) (groups []*group, err error) {
	if err := rs.beginCall(ctx); err != nil {
		return nil, err
	}
	streams, err := rs.readStreams(ctx, names)
	if err != nil {
		return nil, err
	}
	replies, err := runPipeline(ctx, rs, len(streams), func(pipeline redis.Pipeliner, i int) *redis.MapStringStringCmd {
		return pipeline.HGetAll(ctx, rs.groupsKey(streams[i].name))
	})
	if err != nil {
		return nil, err
	}
	for i, s := range streams {
		records := replies[i].Val()
		for _, name := range slices.Sorted(maps.Keys(records)) {
			g, err := rs.openRecord(ctx, rs.cacheStream(s), name, records[name])
			if errors.Is(err, rheo.ErrNotFound) {
				continue
			}
			if err != nil {
				return nil, err
			}
			groups = append(groups, g)
		}
	}
	return groups, nil
}

// CountScheduledOf implements [rheo.Surveyor].
func (rs *redisStore) CountScheduledOf(ctx context.Context, names ...string) (map[string]int64, error) {
	if err := rs.beginCall(ctx); err != nil || len(names) == 0 {
		return nil, err
	}
	streams, err := rs.readStreams(ctx, names)
	if err != nil {
		return nil, err
	}
	var parts []part
	for _, s := range streams {
		parts = append(parts, s.parts()...)
	}
	replies, err := runPipeline(ctx, rs, len(parts), func(pipeline redis.Pipeliner, i int) *redis.IntCmd {
		return pipeline.ZCard(ctx, parts[i].keys().scheduledByTime())
	})
	if err != nil {
		return nil, err
	}
	counts := make(map[string]int64)
	for i, reply := range replies {
		counts[parts[i].name] += reply.Val()
	}
	return counts, nil
}
