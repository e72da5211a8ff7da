package settings

import (
	"maps"
	"reflect"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/match"
)

// A program that lacks one of the stored types may have removed its handler, or may be an older version. The two look
// alike, so a program only ever adds types, whatever its revision. Only an operator removes a type, and a restart must
// not undo that.
//
// The rest of the filter consists of its keys and conditions, and of whether it selects all types. It is replaced like
// any other setting. Because a wider filter loses nothing, widening needs no higher revision, but a program that is
// older than the last narrowing must not undo it.

// filterRecord has what a group must remember about its earlier filters.
type filterRecord struct {
	// Types has the types that the filter will list again. It is empty unless the filter selects all types.
	Types []string `json:"types,omitempty"`
	// Removed has the types that an operator has removed, each with the group's revision at the time.
	Removed map[string]int `json:"removed,omitempty"`
	// WidensFrom is the lowest revision with which a program may widen the rest of the filter. It is 0 if the group
	// has no filter, or if an earlier release has set it.
	WidensFrom int `json:"widens_from,omitempty"`
}

func newFilterRecord(config *rheo.GroupConfig) filterRecord {
	if !hasFilter(config) {
		return filterRecord{}
	}
	return filterRecord{WidensFrom: max(config.Revision, 1)}
}

// readFilterRecord returns the group's record. If an earlier release has stored none, it finds the types that an operator
// may have removed in the group's history.
func (g Group) readFilterRecord() filterRecord {
	if g.filterRecord.WidensFrom > 0 || !hasFilter(&g.GroupConfig) {
		return g.filterRecord
	}
	record := newFilterRecord(&g.GroupConfig)
	if g.filterRole() != changes.Operator {
		return record
	}
	record.WidensFrom = g.Revision + 1
	for _, change := range changes.ListFilters(&g.History) {
		earlier, _ := changes.DecodeFilter[rheo.Filter](change.Filter)
		record.remove(changes.SubtractTypes(earlier.Types, g.Filter.Types), g.Revision)
	}
	return record
}

func (r *filterRecord) remove(types []string, revision int) {
	for _, name := range types {
		if r.Removed == nil {
			r.Removed = make(map[string]int)
		}
		r.Removed[name] = revision
	}
}

// admit returns those of the types that a call with the given revision may add, and forgets that they were removed.
func (r *filterRecord) admit(types []string, revision int) (admitted []string) {
	for _, name := range types {
		removedAt, isRemoved := r.Removed[name]
		if !isRemoved || isApplicable(revision, removedAt) {
			delete(r.Removed, name)
			admitted = append(admitted, name)
		}
	}
	return admitted
}

// isApplicable reports whether a call with the wanted revision may replace what was set at the stored one.
func isApplicable(wanted, stored int) bool { return wanted == 0 || wanted > stored }

// filterAfter returns the group's filter and its record after a call that has a filter.
func (g Group) filterAfter(wanted *rheo.GroupConfig, caller string) (rheo.Filter, filterRecord) {
	record := g.filterRecord
	record.Removed = maps.Clone(record.Removed)
	replaces := isApplicable(wanted.Revision, g.Revision)
	types := changes.UniteTypes(g.Filter.Types, record.Types, record.admit(wanted.Filter.Types, wanted.Revision))
	if replaces && caller == changes.Operator && len(wanted.Filter.Types) > 0 {
		record.remove(changes.SubtractTypes(types, wanted.Filter.Types), max(g.Revision, wanted.Revision))
		types = slices.Clone(wanted.Filter.Types)
	}

	next := withTypes(g.Filter, types)
	asked := withTypes(wanted.Filter, types)
	if replaces || wanted.Revision >= record.WidensFrom && covers(asked, next) {
		next = asked
	}

	record.Types = nil
	if len(next.Types) == 0 {
		record.Types = types
	}
	switch {
	case isSameFilter(&next, &g.Filter):
		next = g.Filter
	case covers(next, g.Filter):
	case wanted.Revision == 0:
		record.WidensFrom = g.Revision + 1
	default:
		record.WidensFrom = wanted.Revision
	}
	return next, record
}

// withoutProvisionalFilter returns the group without its filter, unless that filter has to stay.
func (g Group) withoutProvisionalFilter() Group {
	if !changes.IsProvisional(g.listFilters(), g.filterRole(), g.Revision) {
		return g
	}
	g.filterRecord.Types = changes.UniteTypes(g.Filter.Types, g.filterRecord.Types)
	g.Filter = rheo.Filter{}
	g.filterAuthor = newFilterAuthor(changes.Program, &g.Filter)
	return g
}

// withTypes replaces the types that a filter lists. A filter that selects all types stays as it is.
func withTypes(f rheo.Filter, types []string) rheo.Filter {
	if len(f.Types) > 0 {
		f.Types = types
	}
	return f
}

func hasFilter(c *rheo.GroupConfig) bool { return !reflect.ValueOf(c.Filter).IsZero() }

// covers reports whether wide certainly selects every event that narrow selects.
func covers(wide, narrow rheo.Filter) bool {
	first, firstErr := wide.Predicates()
	second, secondErr := narrow.Predicates()
	return firstErr == nil && secondErr == nil && match.Covers(first, second)
}
