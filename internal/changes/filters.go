package changes

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
)

// FilterChange records that a group got a filter. Its positions have a sequence number for each partition. They are
// missing if an earlier release made the change, or if the history had no room for them.
type FilterChange struct {
	// Number counts the changes. It is 0 for the filter with which the group was created, which needs no positions.
	Number int       `json:"number"`
	Time   time.Time `json:"time,omitzero"`
	// Filter is the new filter as JSON.
	Filter string `json:"filter"`
	// Role and Revision are those of the call that set the filter. Role is empty if an earlier release made the change.
	// A later call that confirms the filter with a new revision also sets Revision.
	Role     string `json:"role,omitempty"`
	Revision int    `json:"revision,omitempty"`
	// Frontier is a position up to which the group had finished all events that it lost with this change.
	Frontier []int64 `json:"frontier,omitempty"`
	// Cursor is how far the group had read just before the change, and Reached is how far it had read afterwards.
	Cursor  []int64 `json:"cursor,omitempty"`
	Reached []int64 `json:"reached,omitempty"`
	// Reopened covers earlier events that this filter may have skipped after a redrive or a seek. Replayed covers the
	// events that were replayed while the group had this filter.
	Reopened map[int]store.Span `json:"reopened,omitempty"`
	Replayed map[int]store.Span `json:"replayed,omitempty"`
	// Passed has the events that each seek skipped while the group had this filter.
	Passed []map[int]store.Span `json:"passed,omitempty"`
	// ClearedWith has the numbers of the filters with which the period that this change ended has been replayed.
	ClearedWith []int `json:"cleared_with,omitempty"`
}

// IsRecorded reports whether the change has its positions.
func (c *FilterChange) IsRecorded() bool { return len(c.Cursor) > 0 }

// ListFilters decodes the history's list of filters, which has the oldest first. It returns nil if the list is
// unreadable, so that the history merely counts as incomplete.
func ListFilters(h *store.History) []FilterChange {
	var filters []FilterChange
	if json.Unmarshal(h.Filters, &filters) != nil {
		return nil
	}
	return filters
}

// HasGaps reports whether the list has a change without positions.
func HasGaps(filters []FilterChange) bool {
	return slices.ContainsFunc(filters, func(c FilterChange) bool { return c.Number > 0 && !c.IsRecorded() })
}

// noFilter is the JSON of an empty rheo.Filter.
const noFilter = "{}"

// IsProvisional reports whether a group delivered all events until a program without a Revision gave it a filter, and
// nobody has since set one as an operator or with a Revision.
// setBy and revision are the group's FilterSetBy and its stored Revision.
func IsProvisional(filters []FilterChange, setBy string, revision int) bool {
	if setBy != Program {
		return false
	}
	for i := len(filters) - 1; i > 0 && filters[i].Filter != noFilter && filters[i].Role != Operator && filters[i].Revision == 0; i-- {
		if filters[i-1].Filter != noFilter {
			continue
		}
		first := &filters[i]
		// A change without positions comes from a copy of the group, or stands for several that were merged.
		return first.IsRecorded() && (first.Role != "" || revision == 0)
	}
	return false
}

// IsLifted reports whether a group had a provisional filter, and delivers all events again.
func IsLifted(filters []FilterChange) bool {
	return len(filters) > 1 && filters[len(filters)-1].Filter == noFilter
}

// DecodeFilter parses a filter that is stored as JSON. F is rheo.Filter, which this package can't import. The result is
// never nil, and ok is false if encoded is not a filter.
func DecodeFilter[F any](encoded string) (filter *F, ok bool) {
	filter = new(F)
	err := json.Unmarshal([]byte(encoded), filter)
	return filter, err == nil
}
