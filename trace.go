package rheo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/excerpt"
	"github.com/rheo-go/rheo/internal/search"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/store"
)

// A trace answers "what happened to order 4711?". This file finds the matches, which are the events with that ID or
// key. trace_links.go adds their causes and effects, and group_state.go each event's state in every group. The searches
// are in trace_search.go.

// Trace is a tree of events, linked by cause and effect, that shows each event's state in every group.
type Trace struct {
	// Events lists the root causes, oldest first. All other events are nested in their Effects.
	Events []*TracedEvent `json:"events"`
	// Scheduled lists related events that are not due yet, soonest first. An event is related if it matches the search,
	// has the same key as a matching event, or was caused by a matching event.
	Scheduled []ScheduledEvent `json:"scheduled,omitempty"`
	// IsCut is true if the trace was truncated, which happens if more events match than [TraceOptions].Limit
	// allows, if a match has more than 20 generations of causes, or if there are more than 500 events in all.
	IsCut bool `json:"cut,omitempty"`
	// NotSearched lists what the searches skipped because of MaxSearched or Timeout.
	NotSearched []TraceGap `json:"not_searched,omitempty"`
	// Notes contains human-readable explanations of what may be missing from the trace.
	Notes []string `json:"notes,omitempty"`
}

// TracedEvent is an event in a [Trace].
type TracedEvent struct {
	Event
	// IsMatch is true if this is an event that you asked for, either directly or by its ID or key.
	IsMatch bool `json:"match,omitempty"`
	// IsErased is true if the event was erased. It then has no key, metadata or payload, and so no known cause.
	IsErased bool `json:"erased,omitempty"`
	// Groups lists the event's state in each of its stream's groups, sorted by name.
	Groups []EventState `json:"groups"`
	// Effects lists the events that this one caused, oldest first; see [Event.CausedBy].
	Effects []*TracedEvent `json:"effects,omitempty"`
	// OtherEffects is the number of this event's effects that the trace leaves out, because they do not lead to a
	// match. To see them, trace this event.
	OtherEffects int `json:"other_effects,omitempty"`

	cause *TracedEvent // nil if the event has no cause, or the cause was not found
}

// TraceGap reports how many of a stream's events a search skipped.
type TraceGap struct {
	Stream string `json:"stream"`
	// For says what the search was for: "IDs", "the key", "effects" or "scheduled events".
	For    string `json:"for"`
	Events int64  `json:"events"`
}

// TraceOptions limits a trace.
type TraceOptions struct {
	// Streams limits the trace to these streams. Set it if you have thousands. Default: all streams.
	Streams []string
	// Limit is how many of a key's most recent events to trace, from 1 to 500. Default: 20.
	Limit int
	// MaxSearched is how many events each unindexed search may scan. Raise it if the trace reports that it left some
	// out. Default: 1000000.
	//
	// A trace makes about four searches. Each stream counts as at least 1,000 events towards the limit, and each
	// scheduled event counts as 20.
	MaxSearched int64
	// Timeout stops the searches after roughly this long. The trace then contains what they have found so far. Default:
	// no limit.
	Timeout time.Duration
}

// maxTraced is the largest number of events in a trace.
const maxTraced = 500

// Trace searches all streams for events whose ID, key or correlation ID equals text. It returns them with their causes,
// their effects and their state in each group, or an empty trace if nothing matches. Sibling events, which are other
// effects of the same causes, are included only if there are few of them; see [TracedEvent].OtherEffects.
//
//	trace, err := client.Trace(ctx, "order-4711", nil)
//
// Because metadata is not indexed, and keys are indexed only with [StreamConfig].IndexKeys, Trace scans in steps
// from the newest events backwards, and reports what it skipped in [Trace].NotSearched. Use [WithSearchProgress] to
// follow its progress. In a stream with more than 20,000 events, the search for effects goes back only to one
// minute before the root cause's timestamp.
func (c *Client) Trace(ctx context.Context, text string, options *TraceOptions) (*Trace, error) {
	return c.runTrace(ctx, text, options, func(ctx context.Context, t *tracer) (*Trace, error) {
		if err := t.findMatches(ctx, text); err != nil {
			return nil, err
		}
		return t.completeTrace(ctx, text)
	})
}

// TraceEvent is like [Client.Trace], but starts from an event that you got from a query, an append or a consumer.
func (c *Client) TraceEvent(ctx context.Context, event Event, options *TraceOptions) (*Trace, error) {
	return c.runTrace(ctx, event.ID, options, func(ctx context.Context, t *tracer) (*Trace, error) {
		stream := c.Stream(event.Stream)
		if err := cmp.Or(stream.checkCall(ctx), stream.checkFindable(&event)); err != nil {
			return nil, err
		}
		info, err := stream.readInfo(ctx, c.store)
		if err != nil {
			return nil, err
		}
		traced, err := stream.readTraced(ctx, info, &event)
		if err != nil {
			return nil, err
		}
		traced.IsMatch = true
		t.addTraced(traced)
		return t.completeTrace(ctx, "")
	})
}

// tracer collects the events of one trace.
type tracer struct {
	client   *Client
	options  TraceOptions
	streams  []StreamInfo
	deadline time.Time // zero if there is none

	found     []*TracedEvent // everything that the searches found; the trace may show only some
	foundByID map[string][]*TracedEvent

	searches searchMemory
	notes    traceNotes
}

func (c *Client) runTrace(
	ctx context.Context, name string, options *TraceOptions, fill func(context.Context, *tracer) (*Trace, error),
) (*Trace, error) {
	var trace *Trace
	t, err := c.newTracer(ctx, options)
	if err == nil {
		// Turn off per-query progress reports, because the trace reports its overall progress itself.
		trace, err = fill(WithSearchProgress(ctx, nil), t)
	}
	if err != nil {
		return nil, fmt.Errorf("rheo: trace %q: %w", excerpt.Of(name), err)
	}
	return trace, nil
}

// completeTrace adds causes, effects, scheduled events, states and notes to the matches. The text is the search text
// given to [Client.Trace], or empty.
func (t *tracer) completeTrace(ctx context.Context, text string) (*Trace, error) {
	l, err := t.findLineage(ctx, text)
	if err != nil {
		return nil, err
	}
	shown := append(l.listEvents(), t.selectRelatives(l)...)
	scheduled, err := t.findScheduled(ctx, text, l.own)
	if err != nil {
		return nil, err
	}
	if err := t.countSiblings(ctx, l.causes, shown); err != nil {
		return nil, err
	}
	if err := t.addStates(ctx, shown); err != nil {
		return nil, err
	}
	roots := buildTree(shown)
	t.noteLineageCuts(l)
	t.noteGaps()
	t.noteMissing(roots)
	return &Trace{Events: roots, Scheduled: scheduled, IsCut: t.notes.isCut, NotSearched: t.notes.gaps, Notes: t.notes.texts}, nil
}

func (c *Client) newTracer(ctx context.Context, options *TraceOptions) (*tracer, error) {
	t := &tracer{
		client:    c,
		foundByID: make(map[string][]*TracedEvent),
		searches:  newSearchMemory(search.ProgressOf(ctx)),
	}
	o := &t.options
	if options != nil {
		*o = *options
	}
	o.Limit = cmp.Or(o.Limit, 20)
	o.MaxSearched = cmp.Or(o.MaxSearched, 1_000_000)
	if o.Timeout < 0 {
		return nil, invalidf("TraceOptions.Timeout", "is %v, must not be negative", o.Timeout)
	}
	if o.Timeout > 0 {
		t.deadline = time.Now().Add(o.Timeout)
	}
	names, err := c.checkStreamNames(ctx, o.Streams)
	err = cmp.Or(err, checkRange("TraceOptions.Limit", int64(o.Limit), 1, maxTraced), checkRange("TraceOptions.MaxSearched", o.MaxSearched, 1, 1<<60))
	if err != nil {
		return nil, err
	}
	t.streams, err = c.store.Streams(ctx, names...)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if !t.hasStream(name) {
			return nil, fmt.Errorf("%w: the stream %q does not exist", ErrNotFound, name)
		}
	}
	return t, nil
}

func (t *tracer) hasStream(name string) bool {
	return slices.ContainsFunc(t.streams, func(s StreamInfo) bool { return s.Name == name })
}

// lookUpFound returns the tracer's node for e, or nil.
func (t *tracer) lookUpFound(e *Event) *TracedEvent {
	for _, known := range t.foundByID[e.ID] {
		if known.Stream == e.Stream && known.Partition == e.Partition && known.Sequence == e.Sequence {
			return known
		}
	}
	return nil
}

// addEvent returns the tracer's node for e, creating it if necessary.
func (t *tracer) addEvent(e *Event) *TracedEvent {
	traced := t.lookUpFound(e)
	if traced == nil {
		traced = &TracedEvent{Event: *e, IsErased: e.Payload == nil}
		t.addTraced(traced)
	}
	return traced
}

func (t *tracer) addTraced(e *TracedEvent) {
	t.found = append(t.found, e)
	if e.ID != "" { // for a trimmed event, we may know only the offset
		t.foundByID[e.ID] = append(t.foundByID[e.ID], e)
	}
}

func (t *tracer) findMatches(ctx context.Context, text string) error {
	if text == "" {
		return invalidf("text", "is empty; pass an ID, a key or a correlation ID")
	}
	if err := checkText("text", text, store.MaxKeyBytes); err != nil {
		return err
	}
	byID, err := t.findIDs(ctx, []streamAndID{{id: text}})
	if err != nil {
		return err
	}
	byKey, err := t.findKey(ctx, text)
	if err != nil {
		return err
	}
	slices.SortFunc(byKey, func(a, b Event) int { return compareTraced(&b, &a) })
	byKey = slices.CompactFunc(byKey, func(a, b Event) bool { return compareTraced(&a, &b) == 0 })
	if len(byKey) > t.options.Limit {
		byKey = byKey[:t.options.Limit]
		t.noteCut("%s These are the latest %d.", wording.MoreWithKey, t.options.Limit)
	}
	for _, e := range slices.Concat(byID, byKey) {
		t.addEvent(&e).IsMatch = true
	}
	return nil
}

// addStates sets each event's Groups, ignoring streams and groups that were deleted in the meantime.
func (t *tracer) addStates(ctx context.Context, events []*TracedEvent) error {
	byStream := make(map[string][]*TracedEvent)
	for _, e := range events {
		e.Groups = []EventState{}
		byStream[e.Stream] = append(byStream[e.Stream], e)
	}
	if len(byStream) == 0 {
		return nil
	}
	infos, err := t.client.Groups(ctx, slices.Collect(maps.Keys(byStream))...)
	if err != nil {
		return err
	}
	var unrecorded []string
	for i := range infos {
		info := &infos[i]
		inStream := byStream[info.Stream]
		stream := new(StreamInfo) // if it was created during the trace
		if at := slices.IndexFunc(t.streams, func(s StreamInfo) bool { return s.Name == info.Stream }); at >= 0 {
			stream = &t.streams[at]
		}
		states, err := t.client.Stream(info.Stream).Group(info.Name).readStates(ctx, stream, info, inStream)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return err
		}
		for j, state := range states {
			inStream[j].Groups = append(inStream[j].Groups, state)
		}
		if !info.History.IsComplete {
			unrecorded = append(unrecorded, info.Name)
		}
	}
	if len(unrecorded) > 0 {
		t.addNote(`For %s, "finished" can also mean discarded or skipped long ago: `+
			"a group created by a copy or an earlier release has no record of that.", listSome(unrecorded))
	}
	return nil
}

func compareTraced(a, b *Event) int {
	return cmp.Or(
		a.Timestamp.Compare(b.Timestamp), cmp.Compare(a.Stream, b.Stream),
		compareOffsets(offset{a.Partition, a.Sequence}, offset{b.Partition, b.Sequence}),
	)
}

// A trace's notes tell the user what it omitted or could not find. Any step may call addNote, noteCut or noteGap, and
// the remaining notes are written at the end. Notes never call the store.

// traceNotes becomes Notes, NotSearched and IsCut of the [Trace].
type traceNotes struct {
	texts []string
	gaps  []TraceGap
	isCut bool
}

func (t *tracer) addNote(format string, args ...any) {
	t.notes.texts = append(t.notes.texts, fmt.Sprintf(format, args...))
}

func (t *tracer) noteCut(format string, args ...any) {
	t.notes.isCut = true
	t.addNote(format, args...)
}

func (t *tracer) noteLineageCuts(l *lineage) {
	if l.hasMoreEvents {
		t.noteCut("There are more events than the %d that a trace can have.", maxTraced)
	}
	if l.hasMoreCauses {
		t.noteCut("There are more than %d generations of causes. To see earlier ones, trace a cause.", maxTraceSteps)
	}
}

func (t *tracer) noteGaps() {
	for _, subject := range []string{forIDs, forKey, forEffects, forScheduled} {
		var streams []string
		var events int64
		for _, gap := range t.notes.gaps {
			if gap.For == subject {
				streams = append(streams, gap.Stream)
				events += gap.Events
			}
		}
		if len(streams) > 0 {
			t.addNote("Not searched for %s: %s events of %s.", subject, wording.Number(events), listSome(streams))
		}
	}
}

// noteMissing reports causes that were not found, and streams in which retention may have removed relevant events. Call
// it after the searches and buildTree.
func (t *tracer) noteMissing(roots []*TracedEvent) {
	var missing, trimmed []string
	for _, e := range roots {
		id := e.Metadata[causationID]
		isCycle := slices.ContainsFunc(t.foundByID[id], func(c *TracedEvent) bool { return c != e && c.followsFrom(e) })
		if id != "" && e.cause == nil && !isCycle {
			missing = append(missing, quoteExcerpt(id))
		}
	}
	if len(missing) > 0 {
		t.addNote("Causes that were not found: %s.", listSome(missing))
	}
	for i := range t.streams {
		if wasTrimmed(&t.streams[i]) {
			trimmed = append(trimmed, t.streams[i].Name)
		}
		if sample := t.searches.kept[t.streams[i].Name]; sample != nil && sample.isCut {
			t.addNote("Of the events that retention keeps outside the log of %s, only the first %s were fully searched.",
				t.streams[i].Name, wording.Number(int64(len(sample.events))))
		}
	}
	if len(trimmed) > 0 && (len(roots) == 0 || len(missing) > 0) {
		t.addNote("Retention has removed old events of %s.", listSome(trimmed))
	}
}

// listSome formats up to five distinct names, followed by the number of others.
func listSome(names []string) string {
	const most = 5
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

func quoteExcerpt(text string) string { return fmt.Sprintf("%q", excerpt.Of(text)) }

// noteGap records how many of a stream's events a search skipped, keeping the maximum per subject ([TraceGap].For).
func (t *tracer) noteGap(stream, subject string, events int64) {
	gaps := t.notes.gaps
	if at := slices.IndexFunc(gaps, func(g TraceGap) bool { return g.Stream == stream && g.For == subject }); at >= 0 {
		gaps[at].Events = max(gaps[at].Events, events)
	} else if events > 0 {
		t.notes.gaps = append(t.notes.gaps, TraceGap{Stream: stream, For: subject, Events: events})
	}
}
