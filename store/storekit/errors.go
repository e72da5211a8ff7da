package storekit

import (
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/store"
)

// ErrNoStream is the error to return when the stream does not exist.
var ErrNoStream = fmt.Errorf("%w: the stream does not exist; create it with EnsureStream", rheo.ErrNotFound)

// ErrNoGroup is the error to return when the stream exists but the group does not.
var ErrNoGroup = fmt.Errorf("%w: the group does not exist; create it with EnsureGroup", rheo.ErrNotFound)

// UnexpectedLast returns the error for an append whose expected last sequence number does not match the partition's.
func UnexpectedLast(partition int, want, last int64) error {
	return fmt.Errorf("%w: %w: the last event of partition %d has sequence %d, not %d", rheo.ErrConflict, store.ErrOtherLast, partition, last, want)
}

// CheckDuplicate compares an event with the one already stored under the same ID, and returns [rheo.ErrConflict] if
// their key, type or payload differ. It ignores the timestamp and metadata, which Rheo fills in afresh when an
// append is retried. An erased event has no content left to compare, so it never conflicts.
func CheckDuplicate(stored, given *rheo.Event) error {
	if stored.Payload == nil {
		return nil
	}
	different := match.Difference((*match.Event)(stored), (*match.Event)(given))
	if different == "" {
		return nil
	}
	return fmt.Errorf("%w: partition %d has another event with the ID %q: its %s differs; give each event an ID of its own",
		rheo.ErrConflict, stored.Partition, stored.ID, different)
}
