package redisstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// This file reads scheduled events. Each partition has a hash of these events and a sorted set that indexes them by due
// time (scheduled.lua).
//
// A listing merges all the partitions' indexes into one page, and then reads that page's events in a second round trip.
// Events can disappear in between, so a page may be short, but it is empty only at the end and never skips an event.

var nextScheduledScript = loadScript("next_scheduled")

// scheduledMember is a parsed member of a partition's due-time index.
type scheduledMember struct {
	partition int
	sortKey   string // the due time and version, from storeparts.ScheduledPlace
	field     string // the event's hash field
	size      int    // the size of the event's hash value
}

func parseScheduledMember(partition int, text string) scheduledMember {
	sortKey, sizeAndField, _ := strings.Cut(text, separator)
	size, field, _ := strings.Cut(sizeAndField, separator)
	return scheduledMember{partition: partition, sortKey: sortKey, field: field, size: int(parseInt(size))}
}

// Scheduled implements [rheo.Scheduler].
func (rs *redisStore) Scheduled(ctx context.Context, r store.ScheduledRequest) ([]rheo.ScheduledEvent, error) {
	s, err := rs.loadStream(ctx, r.Stream, "")
	if err != nil {
		return nil, err
	}
	after, _ := storeparts.PlacesOf(r)
	for { // repeat if all of a page's events have disappeared
		members, err := rs.readMembers(ctx, s, r, after)
		if len(members) == 0 {
			return nil, err
		}
		events, err := rs.readScheduled(ctx, s, members)
		if err != nil || len(events) > 0 {
			return events, err
		}
		after = members[len(members)-1].sortKey
	}
}

// readMembers returns the next page of the index, starting after the given sort key.
func (rs *redisStore) readMembers(ctx context.Context, s *stream, r store.ScheduledRequest, after string) ([]scheduledMember, error) {
	// Read slightly more than an equal share from each partition, since a full page from each would be mostly wasted.
	share := min(r.Limit, r.Limit/len(s.partitions)*5/4+10)
	_, before := storeparts.PlacesOf(r)
	// A member's sort key is followed by a zero byte, so appending \x01 makes the lower bound exclusive.
	between := &redis.ZRangeBy{Min: "[" + after + "\x01", Max: "(" + before, Count: int64(share)}
	lists, err := runPipeline(ctx, rs, len(s.partitions), func(pipeline redis.Pipeliner, p int) *redis.StringSliceCmd {
		return pipeline.ZRangeByLex(ctx, s.partitions[p].scheduledByTime(), between)
	})
	if err != nil {
		return nil, err
	}

	var members []scheduledMember
	completeThrough := "\xff" // above every sort key
	for p, list := range lists {
		for i, text := range list.Val() {
			m := parseScheduledMember(p, text)
			members = append(members, m)
			if i == share-1 { // this partition may have more members, so the page can't extend past this one
				completeThrough = min(completeThrough, m.sortKey)
			}
		}
	}
	slices.SortFunc(members, func(a, b scheduledMember) int { return strings.Compare(a.sortKey, b.sortKey) })

	bytes := 0
	for i, m := range members {
		if i >= r.Limit || bytes >= r.Bytes || m.sortKey > completeThrough {
			return members[:i], nil
		}
		bytes += m.size
	}
	return members, nil
}

// readScheduled returns the members' events, omitting any that have since been removed or replaced.
func (rs *redisStore) readScheduled(ctx context.Context, s *stream, members []scheduledMember) (events []rheo.ScheduledEvent, err error) {
	values, err := runPipeline(ctx, rs, len(members), func(pipeline redis.Pipeliner, i int) *redis.SliceCmd {
		return pipeline.HMGet(ctx, s.partitions[members[i].partition].scheduled(), members[i].field)
	})
	if err != nil {
		return nil, err
	}
	for i, m := range members {
		value, _ := values[i].Val()[0].(string)
		text, isSame := strings.CutPrefix(value, m.sortKey+separator)
		if !isSame {
			continue
		}
		e := rheo.ScheduledEvent{Event: rheo.Event{Stream: s.name, Partition: m.partition}}
		_, e.Name, _ = strings.Cut(m.field, separator)
		e.At, e.Version, err = storeparts.ParsePlace(m.sortKey)
		if err = errors.Join(err, decodeEvent(&e.Event, text)); err != nil {
			return nil, fmt.Errorf("%w: cannot read the event %q in the hash %s: %w", rheo.ErrRefused, e.Name, s.partitions[m.partition].scheduled(), err)
		}
		events = append(events, e)
	}
	return events, nil
}

// NextScheduled implements [rheo.Scheduler].
func (rs *redisStore) NextScheduled(ctx context.Context, streams []string) (next map[string]time.Time, now time.Time, err error) {
	parts, _, err := rs.findParts(ctx, streams)
	if err != nil {
		return nil, time.Time{}, err
	}
	if len(parts) == 0 {
		err = rs.beginCall(ctx)
		if err == nil {
			now, err = rs.readTime(ctx)
		}
		return nil, now, err
	}
	items := make([]scriptItem, len(parts))
	for i, p := range parts {
		items[i] = scriptItem{slot: p.keys().base, keys: []string{p.keys().scheduledByTime()}}
	}
	replies, err := rs.runForEach(ctx, readOnly, nextScheduledScript, items)
	next = make(map[string]time.Time)
	for i, reply := range replies {
		times := leadingIntegers(reply) // the server's time in ms, then the due time in µs if there is an event
		if len(times) == 0 {
			return nil, time.Time{}, nextScheduledScript.unexpectedReply()
		}
		serverNow := time.UnixMilli(times[0]).UTC()
		if i == 0 || serverNow.Before(now) {
			now = serverNow // use a cluster's slowest clock, so that no event is appended early
		}
		if len(times) == 1 {
			continue
		}
		due := time.UnixMicro(times[1]).UTC()
		if earliest, ok := next[parts[i].name]; !ok || due.Before(earliest) {
			next[parts[i].name] = due
		}
	}
	return next, now, err
}

// CountScheduled implements [rheo.Scheduler].
func (rs *redisStore) CountScheduled(ctx context.Context, name string) (n int64, err error) {
	s, err := rs.loadStream(ctx, name, "")
	if err != nil {
		return 0, err
	}
	counts, err := runPipeline(ctx, rs, len(s.partitions), func(pipeline redis.Pipeliner, p int) *redis.IntCmd {
		return pipeline.ZCard(ctx, s.partitions[p].scheduledByTime())
	})
	for _, count := range counts {
		n += count.Val()
	}
	return n, err
}
