package skipped

import (
	"slices"

	"github.com/rheo-go/rheo/internal/match"
)

// MayBeDelivered reports whether a group with these filters can have delivered an event that it has reached. It is false
// only if the history shows that every filter that the event can have met excludes it.
func MayBeDelivered(list []Change, e *match.Event) bool {
	for i := range slices.Backward(list) {
		c := &list[i]
		hasMet := !isUpTo(e, c.Frontier) || IsInSpans(c.Replayed, e.Partition, e.Sequence) || IsInSpans(c.Reopened, e.Partition, e.Sequence)
		if hasMet && match.All(c.Where, e) {
			return true
		}
		if c.Number == 0 || e.Sequence > c.reached(e.Partition) { // the event has met no earlier filter
			return false
		}
		if !c.IsRecorded() { // the history may lack filters that came before this one
			return true
		}
	}
	return true
}
