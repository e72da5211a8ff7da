package rheo

import (
	"context"
	"maps"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// A look knows events by their places. But a failover can lose event 87, and the next append then gets
// that sequence. So before a waiter receives the result or the error at a place, the look checks which event is there.
// A waiter is one call of Wait or WaitFor.

// verifyPlaces ends the waiters whose event is lost. If the event was appended again at another place, its waiter goes on there.
func (g *Group) verifyPlaces(ctx context.Context, waiters []*waiter, look *groupLook) error {
	toVerify := make(map[*waiter][]*awaitedEvent)
	var all []*awaitedEvent
	for _, w := range waiters {
		isFirstLeft := true // only its error is shown
		for i := range w.events {
			e := &w.events[i]
			_, isDead := look.deadLetters[e.place]
			isFinished := isDead || look.finished[e.place]
			hasNewError := isFirstLeft && look.pending[e.place].LastError != e.verifiedError
			isFirstLeft = isFirstLeft && isFinished
			if e.id != "" && e.sequence > 0 && (isFinished || hasNewError) {
				toVerify[w] = append(toVerify[w], e)
				all = append(all, e)
			}
		}
	}
	sequences, ids, err := g.stream.identifyEvents(ctx, all)
	if err != nil {
		return err
	}
	for at, letter := range look.deadLetters { // it has its event even if the log no longer does
		ids[at] = letter.ID
	}
	for w, events := range toVerify {
		for _, e := range events {
			if err := e.verifyPlace(sequences, ids, look.pending[e.place].LastError); err != nil {
				w.end(err)
			}
		}
	}
	return nil
}

// identifyEvents returns where the store knows the IDs of the events to be, and which IDs the log has at their places. That is one call
// for a thousand events, unless the store does not know an ID at its place.
func (s *Stream) identifyEvents(ctx context.Context, events []*awaitedEvent) (sequences map[eventID]int64, ids map[place]string, err error) {
	sequences = make(map[eventID]int64)
	ids = make(map[place]string)
	if s.client.store.canSchedule() { // without Scheduler.FindIDs, to find an ID may read the whole log
		wanted := make(map[eventID]bool)
		for _, e := range events {
			wanted[eventID{e.partition, e.id}] = true
		}
		for some := range slices.Chunk(slices.Collect(maps.Keys(wanted)), idsPerCall) {
			found, err := s.readByID(ctx, some)
			if err != nil {
				return nil, nil, err
			}
			for i := range found {
				// A committed event without a sequence has -1. With 0, its waiter looks it up again.
				sequences[idOf(&found[i])] = max(found[i].Sequence, 0)
				ids[place{found[i].Partition, found[i].Sequence}] = found[i].ID
			}
		}
	}
	unknown := make(map[int][]place) // by partition
	for _, e := range events {
		if _, isKnown := ids[e.place]; !isKnown {
			unknown[e.partition] = append(unknown[e.partition], e.place)
		}
	}
	for partition, places := range unknown {
		limit := min(len(places), 100) // events come with their payloads
		readPage := func(after place) ([]Event, error) {
			return s.client.store.Read(ctx, store.ReadRequest{Stream: s.name, Partition: partition, After: after.sequence, Limit: limit})
		}
		found, err := findInPages(sortPlaces(places), limit, readPage, func(e *Event) place { return place{e.Partition, e.Sequence} })
		if err != nil {
			return nil, nil, err
		}
		for at := range found {
			ids[at] = found[at].ID
		}
	}
	return sequences, ids, nil
}
