package rheo

import (
	"context"
	"maps"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// Polls identify events by offset, but a failover can lose event 87 and give its sequence number to the next append.
// Before we report an offset's result or error to a caller of Wait, we therefore check which event is there.

// verifyOffsets fails the waiters whose event was lost. If the event was appended again, its waiter continues at the
// new offset.
func (g *Group) verifyOffsets(ctx context.Context, waiters []*waiter, snapshot *groupSnapshot) error {
	toVerify := make(map[*waiter][]*awaitedEvent)
	var all []*awaitedEvent
	for _, w := range waiters {
		isFirstLeft := true // a timeout reports only the first unfinished event's error
		for i := range w.events {
			e := &w.events[i]
			_, isDead := snapshot.deadLetters[e.offset]
			isFinished := isDead || snapshot.finished[e.offset]
			hasNewError := isFirstLeft && snapshot.pending[e.offset].LastError != e.verifiedError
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
	for at, letter := range snapshot.deadLetters { // a dead letter has the ID even if the event was trimmed
		ids[at] = letter.ID
	}
	for w, events := range toVerify {
		for _, e := range events {
			if err := e.verifyOffset(sequences, ids, snapshot.pending[e.offset].LastError); err != nil {
				w.end(err)
			}
		}
	}
	return nil
}

// identifyEvents returns the sequence numbers that the store has for the events' IDs, and the IDs that the log has at
// their offsets. That takes one call per thousand events, plus log reads for the offsets that the ID lookup missed.
func (s *Stream) identifyEvents(ctx context.Context, events []*awaitedEvent) (sequences map[eventID]int64, ids map[offset]string, err error) {
	sequences = make(map[eventID]int64)
	ids = make(map[offset]string)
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
				ids[offset{found[i].Partition, found[i].Sequence}] = found[i].ID
			}
		}
	}
	unknown := make(map[int][]offset) // by partition
	for _, e := range events {
		if _, isKnown := ids[e.offset]; !isKnown {
			unknown[e.partition] = append(unknown[e.partition], e.offset)
		}
	}
	for partition, offsets := range unknown {
		limit := min(len(offsets), 100) // small, because the read includes payloads
		readPage := func(after offset) ([]Event, error) {
			return s.client.store.Read(ctx, store.ReadRequest{Stream: s.name, Partition: partition, After: after.sequence, Limit: limit})
		}
		found, err := findInPages(sortOffsets(offsets), limit, readPage, func(e *Event) offset { return offset{e.Partition, e.Sequence} })
		if err != nil {
			return nil, nil, err
		}
		for at := range found {
			ids[at] = found[at].ID
		}
	}
	return sequences, ids, nil
}
