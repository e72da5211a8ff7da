package storekit

import (
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/store"
)

// All stores return the same errors for the same cases. This file has those of missing streams and groups, and of
// appends.

// ErrNoStream is the error of a call on a stream that does not exist.
var ErrNoStream = fmt.Errorf("%w: the stream does not exist; create it with EnsureStream", rheo.ErrNotFound)

// ErrNoGroup is the error of a call on a group that does not exist, of a stream that does.
var ErrNoGroup = fmt.Errorf("%w: the group does not exist; create it with EnsureGroup", rheo.ErrNotFound)

// UnexpectedLast returns the error of an append that expects another last sequence of a partition than it has.
func UnexpectedLast(partition int, want, last int64) error {
	return fmt.Errorf("%w: %w: the last event of partition %d has sequence %d, not %d", rheo.ErrConflict, store.ErrOtherLast, partition, last, want)
}

// CheckDuplicate compares an event with the one that the partition has under the same ID. It returns [rheo.ErrConflict] if they differ
// in their key, type or payload. The timestamp and the metadata do not count: Rheo fills them in, so they differ when a program repeats an
// append. If the stored event was erased, it has no payload, and nobody knows whether they differ.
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
