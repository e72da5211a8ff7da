package rheo

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/rheo-go/rheo/internal/wrapped"
	"github.com/rheo-go/rheo/store"
)

// A look finds out which of the awaited events a group has finished, with the calls that every store has. The frontier is not enough, because
// one failing event stops it. But an event is also finished if the group has had it, and it is not pending:
//
//	sequence  1 ... 40 │ 41    │ 42 ... 90 │ 91 ...
//	          finished │ retry │ finished  │ not delivered yet
//	       frontier 40 ┘         cursor 90 ┘

// groupLook is the result of one look.
type groupLook struct {
	groupProgress
	finished    map[place]bool
	deadLetters map[place]DeadLetter // of the finished events
}

// groupProgress says what a group has done with some events.
type groupProgress struct {
	info    GroupInfo
	pending map[place]store.PendingEvent
}

// cursorOf returns the last sequence that the group has had. All later events are unfinished, and neither in flight nor waiting.
func cursorOf(p *PartitionInfo) int64 { return p.Last - (p.Unfinished - p.InFlight - p.Retrying) }

// listFinished returns those of the places that are finished. They must be among the places that the progress was read for.
func (p *groupProgress) listFinished(places []place) []place {
	return slices.DeleteFunc(slices.Clone(places), func(at place) bool {
		_, isPending := p.pending[at]
		return isPending || at.sequence > cursorOf(&p.info.Partitions[at.partition])
	})
}

// lookOnce reads what the waiters need to know, and ends those whose wait is over.
func (g *Group) lookOnce(ctx context.Context, waiters []*waiter) error {
	if !slices.ContainsFunc(waiters, lacksSequences) { // else the store must first number the events of transactions
		ctx = store.AllowPending(ctx)
	}
	info, err := g.readInfo(ctx)
	if err != nil {
		return err
	}
	for _, w := range waiters {
		if err := w.checkGroup(&info); err != nil {
			w.end(err)
		}
	}
	if err := g.findSequences(ctx, withoutDone(waiters), len(info.Partitions)); err != nil {
		return err
	}
	waiters = withoutDone(waiters)
	var places []place
	for _, w := range waiters {
		for _, e := range w.listAwaited(&info) {
			if e.sequence > 0 {
				places = append(places, e.place)
			}
		}
	}
	look, err := g.readLook(store.AllowPending(ctx), &info, sortPlaces(places))
	if err != nil {
		return err
	}
	for _, w := range waiters {
		w.update(look)
	}
	return nil
}

func withoutDone(waiters []*waiter) []*waiter {
	return slices.DeleteFunc(slices.Clone(waiters), func(w *waiter) bool { return w.isDone })
}

func lacksSequences(w *waiter) bool {
	return slices.ContainsFunc(w.events, func(e awaitedEvent) bool { return e.sequence == 0 })
}

// readLook finds out which of the sorted places are finished, and which of these are dead letters.
//
// The calls see different moments. If somebody redrives a dead letter or moves the group back between two of them, an open event seems to be
// finished. So an event counts only if it is finished both before and after its dead letter is looked for.
func (g *Group) readLook(ctx context.Context, info *GroupInfo, places []place) (*groupLook, error) {
	before, err := g.readProgress(ctx, info, places)
	if err != nil {
		return nil, err
	}
	look := &groupLook{groupProgress: before, finished: make(map[place]bool)}
	finished := before.listFinished(places)
	if len(finished) == 0 {
		return look, nil
	}
	look.deadLetters, err = g.findDeadLetters(ctx, finished)
	if err != nil {
		return nil, err
	}
	latest, err := g.readInfo(ctx)
	if err != nil {
		return nil, err
	}
	if latest.ID != info.ID || len(latest.Partitions) != len(info.Partitions) {
		return nil, errGroupReplaced
	}
	after, err := g.readProgress(ctx, &latest, finished)
	if err != nil {
		return nil, err
	}
	for _, at := range after.listFinished(finished) {
		look.finished[at] = true
	}
	return look, nil
}

// readProgress adds to a description of the group which of the sorted places are pending. It asks only for those between the frontier and the cursor.
func (g *Group) readProgress(ctx context.Context, info *GroupInfo, places []place) (groupProgress, error) {
	unsure := slices.DeleteFunc(slices.Clone(places), func(at place) bool {
		p := &info.Partitions[at.partition]
		return at.sequence <= p.Frontier || at.sequence > cursorOf(p)
	})
	const pendingPerPlace = 10 // a page also has the pending events that lie between the places
	limit := min(pendingPerPlace*len(unsure), store.MaxBatch)
	readPage := func(after place) ([]store.PendingEvent, error) {
		return g.stream.client.store.Pending(ctx, store.PendingRequest{
			Stream: g.stream.name, Group: g.name, AfterPartition: after.partition, AfterSequence: after.sequence, Limit: limit,
		})
	}
	pending, err := findInPages(unsure, limit, readPage, func(e *store.PendingEvent) place { return place{e.Partition, e.Sequence} })
	return groupProgress{info: *info, pending: pending}, err
}

// findDeadLetters returns the dead letters at the sorted places.
func (g *Group) findDeadLetters(ctx context.Context, places []place) (map[place]DeadLetter, error) {
	limit := min(len(places), 20) // dead letters come with their payloads
	readPage := func(after place) ([]DeadLetter, error) {
		last := DeadLetter{Event: Event{Partition: after.partition, Sequence: after.sequence}}
		return g.readDeadLetters(ctx, &last, limit)
	}
	return findInPages(places, limit, readPage, func(d *DeadLetter) place { return place{d.Partition, d.Sequence} })
}

// findInPages returns the elements of a sorted list that are at the sorted places. Each page begins at the first place that no earlier page has
// reached, so a long list is not read as a whole. A page with fewer than limit elements is the end of the list.
func findInPages[T any](places []place, limit int, readPage func(after place) ([]T, error), placeOf func(*T) place) (map[place]T, error) {
	found := make(map[place]T)
	for len(places) > 0 {
		page, err := readPage(place{places[0].partition, places[0].sequence - 1})
		if err != nil {
			return nil, err
		}
		for i := range page {
			at := placeOf(&page[i])
			next, isWanted := slices.BinarySearchFunc(places, at, comparePlaces)
			if isWanted {
				found[at] = page[i]
				next++
			}
			places = places[next:]
		}
		if len(page) < limit {
			break
		}
	}
	return found, nil
}

// idsPerCall is low enough for the number of values that a database allows in one statement.
const idsPerCall = 1000

// findSequences looks up the events that have only a key and an ID. It ends the waiters with an ID that the store does not know.
func (g *Group) findSequences(ctx context.Context, waiters []*waiter, partitions int) error {
	wanted := make(map[eventID]bool)
	for _, w := range waiters {
		for i := range w.events {
			if e := &w.events[i]; e.sequence == 0 {
				e.partition = partitionOf(cmp.Or(e.key, e.id), partitions)
				wanted[eventID{e.partition, e.id}] = true
			}
		}
	}
	sequences := make(map[eventID]int64, len(wanted))
	for some := range slices.Chunk(slices.Collect(maps.Keys(wanted)), idsPerCall) {
		events, err := g.stream.readByID(ctx, some)
		if err != nil {
			return err
		}
		for i := range events {
			sequences[idOf(&events[i])] = max(events[i].Sequence, 0)
		}
	}
	for _, w := range waiters {
		hasUnknown := false
		for i := range w.events {
			e := &w.events[i]
			if e.sequence > 0 {
				continue
			}
			sequence, isStored := sequences[eventID{e.partition, e.id}]
			e.sequence = sequence
			e.isUnknown = !isStored
			hasUnknown = hasUnknown || e.isUnknown
		}
		if hasUnknown {
			w.end(&unknownIDsError{events: slices.Clone(w.events)})
		}
	}
	return nil
}

// readByID returns the events that the stream has with these IDs, and perhaps others. Those without a sequence yet have -1.
func (s *Stream) readByID(ctx context.Context, wanted []eventID) ([]Event, error) {
	var all []string
	byPartition := make(map[int][]string)
	for _, e := range wanted {
		all = append(all, e.id)
		byPartition[e.partition] = append(byPartition[e.partition], e.id)
	}
	scheduler, ok := wrapped.As[Scheduler](s.client.ownStore)
	if !ok {
		return Collect(s.query(ctx, Filter{IDs: all}, QueryOptions{}))
	}
	for _, ids := range byPartition {
		slices.Sort(ids)
	}
	return scheduler.FindIDs(ctx, s.name, byPartition)
}
