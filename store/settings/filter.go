package settings

import (
	"reflect"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/match"
)

// Suppose that a deploy adds a handler, so the program's filter gains a type. If nobody raised the revision, the stored
// filter would skip every event of that type. Since a wider filter loses nothing, a program with the stored revision adds
// its types to the stored ones, in whichever order its processes start. So does a program with a lower revision, which is
// what runs after a deploy has been reverted, but only if the filter has not been narrowed since that revision. An old
// process that restarts would otherwise bring back a type that the deploy has removed.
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

// unnarrowed records that nobody has narrowed the filter since an earlier revision. An earlier release leaves this
// record unchanged when it stores a revision or a filter, so the record is valid only while both still match.
type unnarrowed struct {
	Since    int    `json:"since"`
	Revision int    `json:"revision"`
	Digest   string `json:"digest"` // of the filter
}

// lowestWideningRevision returns the lowest revision with which a program may widen the filter.
func (g Group) lowestWideningRevision() int {
	record := g.unnarrowed
	if record.Since > 0 && record.Revision == g.Revision && record.Digest == digestFilter(&g.Filter) {
		return record.Since
	}
	return max(g.Revision, 1)
}

// unnarrowedAfter returns the record for the configuration next. A pinned filter counts as narrowed, because it may
// have kept out the types of the programs that ran while it was pinned.
func (g Group) unnarrowedAfter(next *rheo.GroupConfig) unnarrowed {
	since := g.lowestWideningRevision()
	if g.Revision == 0 || since == next.Revision || g.isPinned() || !covers(next.Filter, g.Filter) {
		return unnarrowed{}
	}
	return unnarrowed{Since: since, Revision: next.Revision, Digest: digestFilter(&next.Filter)}
}

func hasFilter(c *rheo.GroupConfig) bool { return !reflect.ValueOf(c.Filter).IsZero() }

// widenFilter returns the group's filter after a call that has not raised the revision. If the result still excludes
// events that the caller asks for, the diagnosis reports the conflict.
func (g Group) widenFilter(wanted *rheo.GroupConfig) rheo.Filter {
	stored := g.Filter
	if !hasFilter(wanted) || g.isPinned() || covers(stored, wanted.Filter) {
		return stored
	}
	if covers(wanted.Filter, stored) {
		return wanted.Filter
	}
	if covers(withoutTypes(stored), withoutTypes(wanted.Filter)) && len(wanted.Filter.Types) > 0 {
		stored.Types = changes.UniteTypes(stored.Types, wanted.Filter.Types)
	}
	return stored
}

func withoutTypes(f rheo.Filter) rheo.Filter {
	f.Types = nil
	return f
}

// covers reports whether wide certainly selects every event that narrow selects.
func covers(wide, narrow rheo.Filter) bool {
	first, firstErr := wide.Predicates()
	second, secondErr := narrow.Predicates()
	return firstErr == nil && secondErr == nil && match.Covers(first, second)
}

// isPinned reports whether programs must not widen the filter. It also consults the last change, because earlier
// releases set filters without updating FilterOrigin.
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
