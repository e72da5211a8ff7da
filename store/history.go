package store

import (
	"context"
	"encoding/json"
	"time"
)

// History records which events a group has skipped or discarded. To keep its size bounded, it stores only the
// first and last such event in each partition, so it cannot tell whether the events in between were handled.
type History struct {
	// IsComplete is false if the group was created by copying a stream, or by a version of Rheo that kept no history.
	// The history then lacks the start position and anything that happened before the first entry.
	IsComplete bool `json:"complete,omitempty"`
	// Start is the sequence number after which the group started in each partition. It is empty if the group
	// started at the beginning.
	Start []int64 `json:"start,omitempty"`
	// Skipped is the span in each partition that a seek or an earlier filter may have skipped.
	Skipped map[int]Span `json:"skipped,omitempty"`
	// SkippedBy divides Skipped by cause, so that adding a type to a filter casts no doubt on the other types. Each key
	// is an earlier filter as JSON, which has skipped only the events that it excludes, or "" for spans in which any
	// event may have been skipped. Earlier releases change only Skipped, so SkippedBy is valid only if its spans add up
	// to Skipped.
	SkippedBy map[string]map[int]Span `json:"skipped_by,omitempty"`
	// Discarded is the span in each partition whose dead letters may have been discarded. DiscardedAt is the time
	// of the last discard.
	Discarded   map[int]Span `json:"discarded,omitempty"`
	DiscardedAt time.Time    `json:"discarded_at,omitzero"`
	// Filters lists the filters that the group has had, in a format that may change; see rheo.Group.SkippedPeriods.
	Filters json.RawMessage `json:"filters,omitempty"`
	// LacksFilters is true if Filters lacks some of the group's past, because the list was full, the group was copied,
	// or an earlier release set the filter. It is not stored.
	LacksFilters bool `json:"lacks_filters,omitempty"`
	// Erasures tells a redrive which of each partition's erased events may have overtaken a dead letter.
	Erasures map[int]Erasures `json:"erasures,omitempty"`
	// UsesInbox is true if a handler has recorded an event with package inbox, which skips replayed events.
	UsesInbox bool `json:"inbox,omitempty"`
	// HadProgress is true if a seek has moved the group after it had left its start position. Its cursors may then no
	// longer show that it has delivered events.
	HadProgress bool `json:"had_progress,omitempty"`
}

// Erasures divides a partition's erased events into those that are harmless to a group with order per key, and the rest.
// An event is harmless if it was erased by its key alone, together with that key's dead letters, or before the group
// existed. The erased events after Reach and up to Known are harmless, so the zero value vouches for none.
type Erasures struct {
	// Reach is the last event that may have been erased in any other way.
	Reach int64 `json:"reach,omitempty"`
	// Known is the sequence number up to which Reach accounts for all erased events.
	Known int64 `json:"known,omitempty"`
}

// Span is the range of sequence numbers from First to Last, inclusive.
type Span struct {
	First int64 `json:"first"`
	Last  int64 `json:"last"`
}

// HistoryChange describes an update to a [History]. Its maps are keyed by partition.
type HistoryChange struct {
	// Skipped and Discarded widen the spans of the history.
	Skipped     map[int]Span `json:",omitzero"`
	Discarded   map[int]Span `json:",omitzero"`
	DiscardedAt time.Time    `json:",omitzero"`
	// Filter is the key in [History].SkippedBy to which Skipped is added.
	Filter string `json:",omitzero"`
	// Replayed covers events that the group may receive even though they precede its start position.
	Replayed map[int]Span `json:",omitzero"`
	// RestartedAfter is the target of a seek. The history forgets all later events, because they will be redelivered.
	RestartedAfter []int64 `json:",omitzero"`
	// Reopened covers events that a redrive or a seek has reopened while the filter may exclude them.
	Reopened map[int]Span `json:",omitzero"`
	// Passed covers the events that a seek has skipped before the group reached them.
	Passed map[int]Span `json:",omitzero"`
	// LastFilter is the number of the last entry in Filters that the caller has seen. Reached completes the entries up to
	// that one. Cleared is the number of an entry whose period has been replayed with that filter.
	LastFilter int     `json:",omitzero"`
	Reached    []int64 `json:",omitzero"`
	Cleared    int     `json:",omitzero"`
	// Erasures raises the values of the same name. If an entry has a Known, its Reach is the last erased event that the
	// caller has found up to there, and is ignored if the history already accounts for that event.
	Erasures map[int]Erasures `json:",omitzero"`
	// UsesInbox and HadProgress set the fields of the same names, unless they are false.
	UsesInbox   bool `json:",omitzero"`
	HadProgress bool `json:",omitzero"`
}

// HistoryKeeper is an optional interface for a store that keeps the [History] of each group. Without it, a
// discarded or skipped event looks like a handled one, rheo replay --skipped fails, and any erasure keeps the earlier
// dead letters of its partition from being redriven in order.
type HistoryKeeper interface {
	// ChangeHistory updates the history atomically; see settings.ChangeHistory. The rules for rheo.Store's methods
	// apply.
	ChangeHistory(ctx context.Context, stream, group string, change HistoryChange) error
}
