package rheo

import "fmt"

// This file has what a call of Wait knows about one of its events. It learns from each look, which is one read of the
// progress of the group. An event belongs to one goroutine at a time, so it has no lock.

// awaitedEvent names an event. Its sequence is 0 until a look has found it by its key and ID.
type awaitedEvent struct {
	place
	id, key   string
	isUnknown bool // the last look has not found its ID
	// verifiedError is the last error at its place for which the event was known to be there.
	verifiedError string
}

func (e *awaitedEvent) String() string {
	if e.id == "" {
		return fmt.Sprintf("event %d of partition %d", e.sequence, e.partition)
	}
	return fmt.Sprintf("event %q", e.id)
}
