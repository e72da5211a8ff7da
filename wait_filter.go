package rheo

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/store"
)

// A filtered group may skip the events that it doesn't want only at its next poll, and a waiter cannot wake the
// consumers of other processes. The waiter therefore applies the group's stored filter itself, and stops waiting for
// the events that the group is going to skip.
//
// This only shortens the wait. If an event cannot be read, the wait still ends when the group has skipped it.

// maxUnreached limits how many events of a partition WaitFor compares with the filter. A group that is further behind
// than this is busy catching up, and skips events as it goes.
const maxUnreached = 2000

// dropExcluded stops waiting for events that the group has not reached and that its filter excludes. To save reads, it
// ignores waiters on their first poll, because by the second poll the group has usually reached the events that it
// wants.
func (g *Group) dropExcluded(ctx context.Context, waiters []*waiter, info *GroupInfo) {
	where, err := info.Config.Filter.parse()
	if err != nil || len(where) == 0 {
		return
	}
	ctx = store.AllowShortPage(ctx)
	if !slices.ContainsFunc(where, isOnPayload) {
		ctx = storehook.AllowOmittedPayloads(ctx)
	}
	unreached := make(map[int][]offset) // by partition
	for _, w := range waiters {
		if w.polls == 0 {
			continue
		}
		for _, at := range w.takeUnreached(info) {
			unreached[at.partition] = append(unreached[at.partition], at)
		}
	}
	excluded := make(map[offset]string) // event IDs
	for partition, offsets := range unreached {
		offsets = sortOffsets(offsets)
		limit := min(len(offsets), maxPageSize)
		readPage := func(after offset) ([]Event, error) {
			request := store.ReadRequest{Stream: g.stream.name, Partition: partition, After: after.sequence, Limit: limit}
			return g.stream.client.store.Read(ctx, request)
		}
		found, _ := findInPages(offsets, limit, readPage, func(e *Event) offset { return offset{e.Partition, e.Sequence} })
		for at, e := range found {
			if !meetsAll(where, &e) {
				excluded[at] = e.ID
			}
		}
	}
	for _, w := range waiters {
		w.dropEvents(excluded)
	}
}

// takeUnreached returns the awaited events that the group has not reached. It returns each of them only once, so that
// a long wait does not keep reading them.
func (w *waiter) takeUnreached(info *GroupInfo) (offsets []offset) {
	for i := range w.events {
		e := &w.events[i]
		if !e.isCompared && e.sequence > 0 && e.sequence > cursorOf(&info.Partitions[e.partition]) {
			e.isCompared = true
			offsets = append(offsets, e.offset)
		}
	}
	if !isAtSecondPoll(w) {
		return offsets
	}
	for partition, last := range w.through {
		cursor := cursorOf(&info.Partitions[partition])
		if last-cursor > maxUnreached {
			continue
		}
		for sequence := cursor + 1; sequence <= last; sequence++ {
			offsets = append(offsets, offset{partition, sequence})
		}
	}
	return offsets
}

// dropEvents stops waiting for the events in ids. For Wait, the ID must match too, because after a failover another
// event can have the awaited sequence number. For WaitFor, the position moves back to the last remaining event.
func (w *waiter) dropEvents(ids map[offset]string) {
	w.events = slices.DeleteFunc(w.events, func(e awaitedEvent) bool {
		id, ok := ids[e.offset]
		return ok && (e.id == "" || e.id == id)
	})
	for partition := range w.through {
		for ids[offset{partition, w.through[partition]}] != "" {
			w.through[partition]--
		}
	}
}
