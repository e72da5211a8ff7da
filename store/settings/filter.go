package settings

import (
	"reflect"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/match"
)

// Suppose that a program starts handling a second version of an event type, so its filter gains another name. If nobody
// remembered to raise the revision, the stored filter would skip every event of the new type. Since a wider filter
// loses nothing, it is applied even at the same revision, and the old processes in the deploy do not narrow it again.
//
// However, an operator may have narrowed the filter on purpose, and a restart must not undo that. A filter that was set
// by a call without a revision is therefore pinned, until a call with a higher revision sets a filter.

// FilterOrigin records what kind of call set a group's filter.
type FilterOrigin struct {
	// IsPinned is true if the call had no revision.
	IsPinned bool `json:"pinned,omitempty"`
	// WidenedAt is the time of the last change, if that change widened the filter without increasing the revision.
	WidenedAt time.Time `json:"widened_at,omitzero"`
}

func hasFilter(c *rheo.GroupConfig) bool { return !reflect.ValueOf(c.Filter).IsZero() }

// mayWiden reports whether wanted's filter should be applied even though its revision equals the stored revision.
func (g Group) mayWiden(wanted *rheo.GroupConfig) bool {
	if wanted.Revision == 0 || wanted.Revision != g.Revision || !hasFilter(wanted) || g.isPinned() {
		return false
	}
	stored, storedErr := g.Filter.Predicates()
	wider, wantedErr := wanted.Filter.Predicates()
	return storedErr == nil && wantedErr == nil && match.Covers(wider, stored) && !match.Covers(stored, wider)
}

// isPinned also consults the last change, because earlier releases set filters without updating FilterOrigin.
func (g Group) isPinned() bool {
	if !g.hasLastChanged("Filter") {
		return g.FilterOrigin.IsPinned
	}
	return !g.hasLastChanged("Revision") && !g.LastChange.Time.Equal(g.FilterOrigin.WidenedAt)
}

func (g Group) hasLastChanged(name string) bool {
	last := g.LastChange
	return last != nil && slices.ContainsFunc(last.Settings, func(s rheo.SettingChange) bool { return s.Name == name })
}

// originAfter returns the filter's origin after a call that asked for wanted and resulted in the configuration next.
func (g Group) originAfter(next, wanted *rheo.GroupConfig, change *rheo.ConfigChange) FilterOrigin {
	switch {
	case next.Revision > g.Revision && hasFilter(wanted):
		return FilterOrigin{}
	case reflect.DeepEqual(next.Filter, g.Filter):
		return FilterOrigin{IsPinned: g.isPinned()}
	case wanted.Revision == 0:
		return FilterOrigin{IsPinned: true}
	case change == nil:
		return FilterOrigin{}
	}
	return FilterOrigin{WidenedAt: change.Time}
}
