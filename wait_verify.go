package rheo

import (
	"context"
	"maps"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// Polls identify events by offset, but a failover can lose event 87 and give its sequence number to the next append.
// Before we report an offset's result or error to a caller of Wait, we therefore check which event is there.

// verifyPlaces fails the waiters whose event was lost. If the event was appended again, its waiter continues at the new
// offset.
func (g *Group) verifyPlaces(ctx context.Context, waiters []*waiter, look *groupLook) error {
	toVerify := make(map[*waiter][]*awaitedEvent)
	var all []*awaitedEvent
	for _, w := range waiters {
		isFirstLeft := true // a timeout reports only the first unfinished event's error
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
	for at, letter := range look.deadLetters { // a dead letter knows its ID even if the event was trimmed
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

// identifyEvents returns the sequence numbers that the store has for the events' IDs, and the IDs that the log has at
// their offsets. That takes one call per thousand events, plus log reads for the offsets that the ID lookup missed.
func (s *Stream) identifyEvents(ctx context.Context, events []*awaitedEvent) (sequences map[eventID]int64, ids map[place]string, err error) {
	sequences = make(map[eventID]int64)
	ids = make(map[place]string)
	if s.client.store.canSchedule() { // without Scheduler.FindIDs, a lookup by ID may scan the whole log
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
				// A committed but unnumbered event has a Sequence of -1. Map it to 0, so that its waiter looks it up
				// again.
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
		limit := min(len(places), 100) // small, because the read includes payloads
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
