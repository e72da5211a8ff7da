package storekit

import (
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/match"
)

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
