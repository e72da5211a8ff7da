package rheo

import (
	"cmp"
	"fmt"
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
	isCompared    bool // already checked against the group's filter; see wait_filter.go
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
