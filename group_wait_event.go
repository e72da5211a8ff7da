package rheo

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// awaitedEvent is an event that Wait is waiting for. If the caller passed no sequence number, it stays 0 until a poll
// finds the event by key and ID. Only one goroutine uses an awaitedEvent at a time, so it needs no lock.
type awaitedEvent struct {
	offset
	id, key   string
	isUnknown bool // the last poll did not find the ID
	// verifiedError is the last handler error at this offset that we confirmed as this event's, rather than that of an
	// event that took the offset after a failover.
	verifiedError string
	isCompared    bool // already checked against the group's filter; see group_wait_poll.go
}

func (e *awaitedEvent) String() string {
	if e.id == "" {
		return fmt.Sprintf("event %d of partition %d", e.sequence, e.partition)
	}
	return fmt.Sprintf("event %q", e.id)
}

// choosePartition picks the same partition as Append does.
func (e *awaitedEvent) choosePartition(partitions int) {
	e.partition = partitionOf(cmp.Or(e.key, e.id), partitions)
}

// noteLookup applies the result of an ID lookup, in which a committed but unnumbered event has sequence number 0.
func (e *awaitedEvent) noteLookup(sequences map[eventID]int64) {
	sequence, isStored := sequences[eventID{e.partition, e.id}]
	e.sequence = sequence
	e.isUnknown = !isStored
}

// noteSearch applies the result of a log scan, which must have found the event.
func (e *awaitedEvent) noteSearch(offsets map[eventID]offset) {
	e.offset = offsets[eventID{e.partition, e.id}]
	e.isUnknown = false
}

// verifyOffset checks that e is still at its offset, using the two maps from identifyEvents. If another event has taken
// the offset, e was lost. That is an error unless e has been appended again, in which case e gets its new sequence
// number.
func (e *awaitedEvent) verifyOffset(sequences map[eventID]int64, ids map[offset]string, lastError string) error {
	id, isKnown := ids[e.offset]
	sequence, isElsewhere := sequences[eventID{e.partition, e.id}]
	switch {
	case !isKnown || id == e.id: // an unknown offset is fine, because the event may have been trimmed or erased
		e.verifiedError = lastError
	case isElsewhere:
		e.sequence = sequence
	default:
		return fmt.Errorf("%w: the stream does not have %v, and another event has its sequence; the database has lost it, "+
			"as in a failover, so append it again", ErrNotFound, e)
	}
	return nil
}

// For some awaited events, we have only a key and an ID, and must find the sequence number. Each poll looks them up
// in the store's ID index, but a store may forget an ID while the event is still in the log, as Redis does with an
// idempotency window. Wait therefore scans the log before it reports an event as missing. Because the scan can be slow,
// it runs on the caller's goroutine and context, while polling continues for the other waiters.

// unknownIDsError hands a waiter's unfinished events back to Wait, so that it can scan the log for the IDs that a poll
// did not find.
type unknownIDsError struct {
	events []awaitedEvent
}

func (*unknownIDsError) Error() string { return "the store does not know the ID of an event" }

// searchSequences scans the log for the unknown events' sequence numbers, retrying while the store is unreachable.
func (s *Stream) searchSequences(ctx context.Context, events []awaitedEvent) error {
	var unknown []*awaitedEvent
	for i := range events {
		if events[i].isUnknown {
			unknown = append(unknown, &events[i])
		}
	}
	for some := range slices.Chunk(unknown, idsPerCall) {
		offsets, err := s.searchUntilAnswered(ctx, some)
		if err != nil {
			return err
		}
		for _, e := range some {
			e.noteSearch(offsets)
		}
	}
	return nil
}

func (s *Stream) searchUntilAnswered(ctx context.Context, events []*awaitedEvent) (map[eventID]offset, error) {
	wanted := make([]keyedID, len(events))
	for i, e := range events {
		wanted[i] = keyedID{eventID{e.partition, e.id}, e.key}
	}
	for failures := 1; ; failures++ {
		offsets, err := s.searchLogFor(ctx, wanted)
		if err == nil || errkind.IsPermanent(err) {
			return offsets, err
		}
		timing.WaitUnlessEnded(timing.StoreBackoff.Delay(failures), ctx.Done())
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%w: the search of the log for %v has not finished: %s", ctx.Err(), events[0], err.Error())
		}
	}
}

// findSequences looks up the events that have no sequence number yet. If the store doesn't know an ID, its waiter ends
// with an unknownIDsError.
func (g *Group) findSequences(ctx context.Context, waiters []*waiter, partitions int) error {
	wanted := make(map[eventID]bool)
	for _, w := range waiters {
		for i := range w.events {
			if e := &w.events[i]; e.sequence == 0 {
				e.choosePartition(partitions)
				wanted[eventID{e.partition, e.id}] = true
			}
		}
	}
	sequences := make(map[eventID]int64, len(wanted))
	for some := range slices.Chunk(slices.Collect(maps.Keys(wanted)), idsPerCall) {
		events, err := g.stream.readByIDOrKept(ctx, some)
		if err != nil {
			return err
		}
		for i := range events {
			// A committed but unnumbered event has a Sequence of -1. Map it to 0, so that the next poll asks again.
			// Only an ID without an entry counts as unknown.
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
			e.noteLookup(sequences)
			hasUnknown = hasUnknown || e.isUnknown
		}
		if hasUnknown {
			w.end(&unknownIDsError{events: slices.Clone(w.events)})
		}
	}
	return nil
}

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
