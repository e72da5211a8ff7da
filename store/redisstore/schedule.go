package redisstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// A scheduled event waits outside the log until it is due. Each partition has a hash of these events by key and name,
// and a sorted set that indexes them by due time. When an event is due, a single script removes it from both and
// appends it to the log, so it is appended only once even if several processes try at the same time.
//
// This file changes scheduled events, and schedule_list.go reads them. The stored formats must match scheduled.lua.

var (
	scheduleScript        = loadScript("schedule")
	unscheduleScript      = loadScript("unschedule")
	appendScheduledScript = loadScript("append_scheduled")
)

// fieldOf returns an event's field name in the hash of scheduled events.
func fieldOf(e *rheo.ScheduledEvent) string { return e.Key + separator + e.Name }

// changeScheduled runs a script on each partition that the events belong to. For each event, the script receives its
// hash field and the result of value.
func (rs *redisStore) changeScheduled(
	ctx context.Context, r store.ScheduleRequest, change *script, events []rheo.ScheduledEvent, value func(*rheo.ScheduledEvent) string,
) ([]*call, error) {
	s, err := rs.loadStream(ctx, r.Stream, "")
	if err == nil {
		err = storeparts.CheckPartitions(r.Partitions, len(s.partitions))
	}
	if err != nil {
		return nil, err
	}
	args := make(map[int][]any)
	for i := range events {
		e := &events[i]
		args[e.Partition] = append(args[e.Partition], fieldOf(e), value(e))
	}
	var calls []*call
	for p := range s.partitions {
		k := &s.partitions[p]
		if args[p] != nil {
			calls = append(calls, newCall(change, []string{k.meta, k.scheduled(), k.scheduledByTime()}, args[p]...))
		}
	}
	succeeded, err := rs.runCalls(ctx, mayChange, calls...)
	return calls, errorAfter(succeeded, rs.explainLoss(ctx, s, "", err))
}

// Schedule implements [rheo.Scheduler].
func (rs *redisStore) Schedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) error {
	_, err := rs.changeScheduled(ctx, r, scheduleScript, events, func(e *rheo.ScheduledEvent) string {
		return storeparts.ScheduledPlace(e.At, e.Version) + separator + encodeEvent(&e.Event)
	})
	return err
}

// Unschedule implements [rheo.Scheduler].
func (rs *redisStore) Unschedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) (ids []string, err error) {
	calls, err := rs.changeScheduled(ctx, r, unscheduleScript, events, func(e *rheo.ScheduledEvent) string { return e.Version })
	for _, c := range calls {
		list, _ := c.reply.([]any)
		for _, id := range list {
			ids = append(ids, fmt.Sprint(id))
		}
	}
	return ids, err
}

// AppendScheduled implements [rheo.Scheduler].
func (rs *redisStore) AppendScheduled(ctx context.Context, name string, events []rheo.ScheduledEvent) (n int, err error) {
	s, err := rs.findStream(ctx, name)
	if err != nil {
		return 0, err
	}
	for len(events) > 0 && err == nil {
		var appended int
		appended, events, err = rs.tryAppendScheduled(ctx, s, events)
		n += appended
	}
	if n > 0 {
		rs.hubs.Stream(name).Wake()
	}
	return n, err
}

// eventsAreGone starts the reply of append_scheduled.lua if some events have since been cancelled, replaced or
// appended. Their 1-based indexes follow.
const eventsAreGone int64 = -1

// tryAppendScheduled makes one attempt to append the events. If any of a partition's events is gone, nothing is
// appended to that partition, and its remaining events are returned in again.
func (rs *redisStore) tryAppendScheduled(
	ctx context.Context, s *stream, scheduled []rheo.ScheduledEvent,
) (appended int, again []rheo.ScheduledEvent, err error) {
	events := storeparts.EventsOf(scheduled)
	if slices.ContainsFunc(events, func(e rheo.Event) bool { return e.Partition >= len(s.partitions) }) {
		return 0, nil, storeparts.ErrNoStream // the stream was recreated with a different number of partitions
	}
	appends := splitEvents(s, events)
	calls := make([]*call, len(appends))
	for i := range appends {
		a := &appends[i]
		args := []any{len(a.indexes)}
		for _, index := range a.indexes {
			args = append(args, fieldOf(&scheduled[index]), scheduled[index].Version)
		}
		keys, appendArgs := rs.appendArguments(a, "", events)
		k := a.part.keys()
		calls[i] = newCall(appendScheduledScript, append(keys, k.scheduled(), k.scheduledByTime()), append(args, appendArgs...)...)
	}
	rs.runAppends(ctx, mayChange, appends, calls, events)
	for i, c := range calls {
		pair, _ := c.reply.([]any)
		switch {
		case c.err != nil:
			err = cmp.Or(err, rs.explainLoss(ctx, s, "", c.err))
		case len(pair) != 2:
			err = appendScheduledScript.unexpectedReply()
		case pair[0] != eventsAreGone:
			appended += len(appends[i].indexes)
		default:
			gone := leadingIntegers(pair[1])
			for batchIndex, index := range appends[i].indexes {
				_, isGone := slices.BinarySearch(gone, int64(batchIndex+1))
				if !isGone {
					again = append(again, scheduled[index])
				}
			}
		}
	}
	return appended, again, err
}

// FindIDs implements [rheo.Scheduler]. Only append.lua knows how IDs are indexed, so FindIDs runs that script in its
// "find" mode, which appends nothing.
func (rs *redisStore) FindIDs(ctx context.Context, name string, ids map[int][]string) (found []rheo.Event, err error) {
	s, err := rs.loadStream(ctx, name, "")
	if err != nil {
		return nil, err
	}
	var events []rheo.Event
	for p := range s.partitions {
		for _, id := range ids[p] {
			events = append(events, rheo.Event{Stream: name, Partition: p, ID: id})
		}
	}
	appends := splitEvents(s, events)
	calls := make([]*call, len(appends))
	for i := range appends {
		keys, args := rs.appendArguments(&appends[i], "find", events)
		calls[i] = newCall(appendScript, keys, args...)
	}
	rs.runAppends(ctx, readOnly, appends, calls, events)
	for i, c := range calls {
		if c.err != nil {
			return nil, rs.explainLoss(ctx, s, "", c.err)
		}
		var unindexed int64
		var duplicates []any
		if !scanReply(c.reply, &unindexed, &duplicates) {
			return nil, appendScript.unexpectedReply()
		}
		if unindexed > 0 {
			rs.missesIDs.Store(true)
		}
		for _, item := range duplicates {
			d := parseDuplicate(item)
			e := events[appends[i].indexes[d.batchIndex]]
			err := appends[i].readDuplicate(d, &e)
			if err != nil && !errors.Is(err, rheo.ErrConflict) { // a conflict is expected, because e has only an ID
				return nil, err
			}
			found = append(found, e)
		}
	}
	return found, nil
}
