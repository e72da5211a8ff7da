package settings

import (
	"context"
	"encoding/json"
	"reflect"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/store"
)

// This file maintains [store.History].Filters, from which package skipped works out what a filter has skipped by
// mistake. A change is appended in the same atomic step that stores the filter, so the list has the true order even if
// processes start together.

// listFilters returns the group's filters. If an earlier release has changed the filter since the last entry,
// it adds an entry without positions. The result is empty if the group has no entries yet.
func (g Group) listFilters() []changes.FilterChange {
	filters := changes.ListFilters(&g.History)
	if len(filters) == 0 {
		return nil
	}
	last := &filters[len(filters)-1]
	// A change by an earlier release can also have restored the recorded filter.
	hasOtherChange := g.hasLastChanged("Filter") && !g.LastChange.Time.Equal(last.Time)
	if hasOtherChange || !isFilter(last.Filter, &g.Filter) {
		return append(filters, g.describeUnrecordedFilter(last.Number+1))
	}
	return filters
}

func (g Group) describeUnrecordedFilter(number int) changes.FilterChange {
	entry := changes.FilterChange{Number: number, Filter: encodeFilter(&g.Filter)}
	if g.hasLastChanged("Filter") {
		entry.Time = g.LastChange.Time
	}
	return entry
}

// newFilterChange returns what a call contributes to the entry for its change of the filter.
func newFilterChange(ctx context.Context, role string, revision int) changes.FilterChange {
	progress := changes.FindProgress(ctx)
	return changes.FilterChange{Role: role, Revision: revision, Frontier: slices.Clone(progress.Frontier), Cursor: slices.Clone(progress.Cursor)}
}

// filtersAfter returns the group's filters once it has the filter next. change may be nil.
func (g Group) filtersAfter(next *rheo.Filter, change *rheo.ConfigChange, entry changes.FilterChange) []changes.FilterChange {
	filters := g.listFilters()
	if reflect.DeepEqual(*next, g.Filter) {
		if len(filters) > 1 && entry.Revision > 0 { // a confirmed filter is no longer provisional
			filters[len(filters)-1].Revision = entry.Revision
		}
		return fitFilters(filters)
	}
	if len(filters) == 0 {
		filters = append(filters, g.describeUnrecordedFilter(1))
	}
	entry.Number = filters[len(filters)-1].Number + 1
	entry.Filter = encodeFilter(next)
	if change != nil {
		entry.Time = change.Time
	}
	// A process that has lost the race to create the group passes zeros, but nothing before the start was ever delivered.
	for partition := range min(len(entry.Cursor), len(g.History.Start)) {
		entry.Frontier[partition] = max(entry.Frontier[partition], g.History.Start[partition])
		entry.Cursor[partition] = max(entry.Cursor[partition], g.History.Start[partition])
	}
	return fitFilters(append(filters, entry))
}

// editFilters returns the group's filters after a change of its history.
func (g Group) editFilters(change *store.HistoryChange) []changes.FilterChange {
	filters := g.listFilters()
	if len(filters) == 0 {
		return nil
	}
	last := &filters[len(filters)-1]
	last.Reopened = changes.WidenSpans(last.Reopened, change.Reopened)
	if len(filters) > 1 { // otherwise no period has ended
		last.Replayed = changes.WidenSpans(last.Replayed, change.Replayed)
	}
	for partition, after := range change.RestartedAfter {
		moveBack(filters, partition, after)
	}
	if len(change.Passed) > 0 {
		const mostSeeks = 2 // the events of earlier seeks are replayed after all, which is better than losing the period
		last.Passed = append(last.Passed, change.Passed)
		last.Passed = last.Passed[max(0, len(last.Passed)-mostSeeks):]
	}
	for i := range filters {
		entry := &filters[i]
		if len(change.Reached) > 0 && entry.Number <= change.LastFilter && entry.IsRecorded() && len(entry.Reached) == 0 {
			entry.Reached = slices.Clone(change.Reached)
		}
		// If the filter has changed during the replay, the new one may have skipped some of the events again.
		if change.Cleared > 0 && entry.Number == change.Cleared && last.Number == change.LastFilter {
			entry.ClearedWith = slices.Compact(append(entry.ClearedWith, last.Number))
		}
	}
	return fitFilters(filters)
}

// moveBack adapts the entries to a seek. All later events will meet the latest filter, as if every change had been made
// at the target of the seek.
func moveBack(filters []changes.FilterChange, partition int, after int64) {
	for i := range filters {
		entry := &filters[i]
		for _, position := range [][]int64{entry.Frontier, entry.Cursor, entry.Reached} {
			if partition < len(position) {
				position[partition] = min(position[partition], after)
			}
		}
		cutSpan(entry.Replayed, partition, after)
		for _, spans := range entry.Passed {
			cutSpan(spans, partition, after)
		}
	}
}

// fitFilters limits the size of the list, because some stores read the whole document on every fetch. It merges the
// oldest entries into one that has all their types, so that a returning type can still be told from a new one.
func fitFilters(filters []changes.FilterChange) []changes.FilterChange {
	const (
		baseBytes         = 8192
		bytesPerPartition = 128 // enough for the positions of four changes
		copiesOfFilter    = 8   // so that a long filter leaves room for a few changes
		maxFilterBytes    = 56 << 10
	)
	partitions := 0
	longest := 0
	for i := range filters {
		partitions = max(partitions, len(filters[i].Cursor))
		longest = max(longest, len(filters[i].Filter))
	}
	maxBytes := baseBytes + partitions*bytesPerPartition + min(copiesOfFilter*longest, maxFilterBytes)
	for len(encodeFilters(filters)) > maxBytes {
		if len(filters) <= 2 {
			return nil
		}
		merged := changes.FilterChange{Number: filters[1].Number, Filter: uniteFilters(filters[0].Filter, filters[1].Filter)}
		oldest := changes.FilterChange{Number: filters[2].Number, Time: filters[2].Time, Filter: filters[2].Filter}
		filters = slices.Concat([]changes.FilterChange{merged, oldest}, filters[3:])
	}
	return filters
}

// uniteFilters returns a filter that selects at least the events of both.
func uniteFilters(a, b string) string {
	first, _ := changes.DecodeFilter[rheo.Filter](a)
	second, _ := changes.DecodeFilter[rheo.Filter](b)
	var united rheo.Filter
	if len(first.Types) > 0 && len(second.Types) > 0 {
		united.Types = changes.UniteTypes(first.Types, second.Types)
	}
	return encodeFilter(&united)
}

func encodeFilter(filter *rheo.Filter) string { return string(rheo.JSON(filter)) }

// isFilter also compares meanings, because the database may have reformatted a number in the group's filter.
func isFilter(encoded string, filter *rheo.Filter) bool {
	if encoded == encodeFilter(filter) {
		return true
	}
	decoded, _ := changes.DecodeFilter[rheo.Filter](encoded)
	return isSameFilter(decoded, filter)
}

func encodeFilters(filters []changes.FilterChange) json.RawMessage {
	if len(filters) == 0 {
		return nil
	}
	return rheo.JSON(filters)
}
