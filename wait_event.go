package rheo

import (
	"cmp"
	"fmt"
)

// This file has what a call of Wait knows about one of its events. An event belongs to one goroutine at a time, so it
// has no lock.

// awaitedEvent names an event. Its sequence is 0 until a look has found it by its key and ID.
type awaitedEvent struct {
	place
	id, key   string
	isUnknown bool // the last look has not found its ID
	// verifiedError is the last error at its place for which the event was known to be there.
	verifiedError string
	isCompared    bool // with the group's filter; see wait_filter.go
}

func (e *awaitedEvent) String() string {
	if e.id == "" {
		return fmt.Sprintf("event %d of partition %d", e.sequence, e.partition)
	}
	return fmt.Sprintf("event %q", e.id)
}

// choosePartition routes an event without a sequence as Append does.
func (e *awaitedEvent) choosePartition(partitions int) {
	e.partition = partitionOf(cmp.Or(e.key, e.id), partitions)
}

// noteLookup takes the IDs that the store knows. A committed event that it has not numbered yet has the sequence 0.
func (e *awaitedEvent) noteLookup(sequences map[eventID]int64) {
	sequence, isStored := sequences[eventID{e.partition, e.id}]
	e.sequence = sequence
	e.isUnknown = !isStored
}

// noteSearch takes the result of a search of the log, which must have the event.
func (e *awaitedEvent) noteSearch(places map[eventID]place) {
	e.place = places[eventID{e.partition, e.id}]
	e.isUnknown = false
}

// verifyPlace returns an error if another event has the place of e, unless e was appended again. It then follows it.
// The maps say where the store knows IDs to be, and which IDs the log has at some places.
func (e *awaitedEvent) verifyPlace(sequences map[eventID]int64, ids map[place]string, lastError string) error {
	id, isKnown := ids[e.place]
	sequence, isElsewhere := sequences[eventID{e.partition, e.id}]
	switch {
	case !isKnown || id == e.id: // retention or an erasure can have removed it
		e.verifiedError = lastError
	case isElsewhere:
		e.sequence = sequence
	default:
		return fmt.Errorf("%w: the stream does not have %v, and another event has its sequence; the database has lost it, "+
			"as in a failover, so append it again", ErrNotFound, e)
	}
	return nil
}
