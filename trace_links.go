package rheo

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"
)

// This file decides which events a trace shows. Suppose that a monthly run causes 600 invoices, and each invoice a
// charge:
//
//	run                a cause
//	├─ invoice 7       the match
//	│  └─ charge 7     an effect
//	└─ 599 invoices    siblings, which are only counted
//
// The searches find more events than the trace shows. findLineage selects among them, and searches for any that are
// still missing.

const (
	// maxTraceSteps limits both the generations of causes shown and the rounds of searching.
	maxTraceSteps = 20
	// maxRelatives is how many related events outside the lineage a trace shows. If there are more, all are omitted.
	maxRelatives = 10
	// maxCounted limits how many siblings are counted per stream.
	maxCounted = 10_000
)

// lineage holds the matches of a trace, with their causes and effects.
type lineage struct {
	own    []*TracedEvent // the matches, followed by their effects, nearest first
	causes []*TracedEvent

	hasMoreEvents bool // maxTraced was exceeded
	hasMoreCauses bool // maxTraceSteps was exceeded
}

func (l *lineage) listEvents() []*TracedEvent { return slices.Concat(l.own, l.causes) }

// add appends e to list, which is l.own or l.causes, unless the lineage already contains e or is full.
func (l *lineage) add(list *[]*TracedEvent, e *TracedEvent) {
	switch {
	case slices.Contains(l.own, e), slices.Contains(l.causes, e):
	case len(l.own)+len(l.causes) >= maxTraced:
		l.hasMoreEvents = true
	default:
		*list = append(*list, e)
	}
}

// findLineage searches for the causes and effects of the matches. The text is the search text, or empty.
//
// Most effects share their cause's correlation ID, so the first search usually finds every generation. Later rounds
// find effects that have only a causation ID, or that were crowded out of the first search by too many siblings.
func (t *tracer) findLineage(ctx context.Context, text string) (*lineage, error) {
	l := t.selectLineage(text)
	if err := t.findCauses(ctx, l); err != nil {
		return nil, err
	}
	if err := t.findCorrelated(ctx, l.own, text); err != nil {
		return nil, err
	}
	isSearched := make(map[*TracedEvent]bool)
	for range maxTraceSteps {
		l = t.selectLineage(text)
		known := len(t.found)
		if err := t.findCauses(ctx, l); err != nil {
			return nil, err
		}
		var ids []string
		for _, e := range l.own {
			if !isSearched[e] && !l.hasMoreEvents {
				isSearched[e] = true
				ids = append(ids, e.ID)
			}
		}
		if err := t.findEvents(ctx, t.planEffectSearch(causationID, ids)); err != nil {
			return nil, err
		}
		if len(t.found) == known {
			return l, nil
		}
	}
	t.addNote("The search for causes and effects has ended after %d steps.", maxTraceSteps)
	return t.selectLineage(text), nil
}

// findCorrelated searches for events whose correlation ID is text or is shared with one of the matches.
func (t *tracer) findCorrelated(ctx context.Context, matches []*TracedEvent, text string) error {
	ids := []string{text}
	for _, e := range matches {
		ids = append(ids, correlationOf(&e.Event))
	}
	search := t.planEffectSearch(correlationID, ids)
	if text != "" && len(t.foundByID[text]) == 0 {
		search.since = time.Time{} // no event has this ID, so we don't know how far back to search
	}
	return t.findEvents(ctx, search)
}

// findCauses looks up the causes that the lineage's events refer to. It also looks up their correlation IDs, because a
// correlation ID is usually the ID of the root cause.
func (t *tracer) findCauses(ctx context.Context, l *lineage) error {
	wanted := make(map[streamAndID]bool)
	for _, e := range l.listEvents() {
		id := e.Metadata[causationID]
		stream := t.streamOfCause(&e.Event)
		if id == "" || e.cause != nil && stream != "" {
			continue
		}
		wanted[streamAndID{stream, id}] = true
		first := e.Metadata[correlationID]
		if first != id && len(t.foundByID[first]) == 0 {
			wanted[streamAndID{id: first}] = true
		}
	}
	causes, err := t.findIDs(ctx, slices.Collect(maps.Keys(wanted)))
	for i := range causes {
		t.addEvent(&causes[i])
	}
	return err
}

// streamOfCause returns "" if the cause could be in any stream, because the event names either no stream or one that
// doesn't exist, as after a copy under a new name.
func (t *tracer) streamOfCause(e *Event) string {
	name := e.Metadata[causationStream]
	if len(t.options.Streams) > 0 || t.hasStream(name) {
		return name
	}
	return ""
}

// chooseCause returns e's cause among the events found so far, or nil. If several have the cause's ID, it prefers the
// same correlation ID, then the same key, and then the nearest timestamp.
func (t *tracer) chooseCause(e *TracedEvent) *TracedEvent {
	stream := t.streamOfCause(&e.Event)
	var candidates []*TracedEvent
	for _, c := range t.foundByID[e.Metadata[causationID]] {
		if (stream == "" || c.Stream == stream) && !c.followsFrom(e) {
			candidates = append(candidates, c)
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	candidates = preferEvents(candidates, func(c *Event) bool { return correlationOf(c) == e.Metadata[correlationID] })
	candidates = preferEvents(candidates, func(c *Event) bool { return c.Key == e.Key })
	return slices.MinFunc(candidates, func(a, b *TracedEvent) int {
		return cmp.Compare(e.Timestamp.Sub(a.Timestamp).Abs(), e.Timestamp.Sub(b.Timestamp).Abs())
	})
}

// preferEvents returns the events that fit, or all events if none fit.
func preferEvents(events []*TracedEvent, fits func(*Event) bool) []*TracedEvent {
	fitting := slices.DeleteFunc(slices.Clone(events), func(e *TracedEvent) bool { return !fits(&e.Event) })
	if len(fitting) == 0 {
		return events
	}
	return fitting
}

// followsFrom reports whether other is e itself or one of its direct or indirect causes.
func (e *TracedEvent) followsFrom(other *TracedEvent) bool {
	return e == other || e.cause != nil && e.cause.followsFrom(other)
}

// linkEvents sorts t.found, sets each event's cause, and returns the effects by cause.
func (t *tracer) linkEvents() map[*TracedEvent][]*TracedEvent {
	sortTraced(t.found)
	for _, e := range t.found {
		e.cause = nil
	}
	effects := make(map[*TracedEvent][]*TracedEvent)
	for _, e := range t.found {
		e.cause = t.chooseCause(e)
		effects[e.cause] = append(effects[e.cause], e)
	}
	return effects
}

// selectLineage builds the lineage from the events found so far. If there are too many, it drops the most distant
// effects.
func (t *tracer) selectLineage(text string) *lineage {
	effects := t.linkEvents()
	hasText := func(e *TracedEvent) bool { return e != nil && text != "" && correlationOf(&e.Event) == text }
	l := new(lineage)
	for _, e := range t.found {
		if e.IsMatch {
			l.add(&l.own, e)
		}
	}
	for _, e := range t.found {
		if hasText(e) && !hasText(e.cause) {
			l.add(&l.own, e)
		}
	}
	for _, e := range l.own {
		t.selectCauses(l, e)
	}
	for i := 0; i < len(l.own); i++ {
		for _, effect := range effects[l.own[i]] {
			// Treat an event between two matches as an effect rather than a cause, so that its other effects are shown.
			l.causes = slices.DeleteFunc(l.causes, func(cause *TracedEvent) bool { return cause == effect })
			l.add(&l.own, effect)
		}
	}
	return l
}

// selectCauses adds e's nearest causes. It also adds the root cause, even if the chain leading there is truncated or
// has a gap.
func (t *tracer) selectCauses(l *lineage, e *TracedEvent) {
	top := e
	for step := 0; step < maxTraceSteps && top.cause != nil; step++ {
		top = top.cause
		l.add(&l.causes, top)
	}
	if top.cause != nil && !slices.Contains(l.listEvents(), top.cause) {
		l.hasMoreCauses = true
	}
	first := e.Metadata[correlationID]
	if len(t.foundByID[first]) == 1 && top.Metadata[causationID] != first {
		l.add(&l.causes, t.foundByID[first][0])
	}
}

// selectRelatives returns the events outside the lineage that share a cause or correlation ID with it. If there are too
// many, it returns nil, and adds a note about those related only by correlation ID, which countSiblings can't count.
func (t *tracer) selectRelatives(l *lineage) []*TracedEvent {
	shown := l.listEvents()
	var relatives []*TracedEvent
	var unlinked []string // correlation IDs
	for _, e := range t.found {
		top := e
		for top.cause != nil && !slices.Contains(shown, top) {
			top = top.cause
		}
		correlation := top.Metadata[correlationID]
		switch {
		case slices.Contains(shown, e):
		case slices.Contains(shown, top):
			relatives = append(relatives, e)
		case correlation == top.Metadata[causationID]: // its root merely has the same ID, in another stream
		case slices.ContainsFunc(l.own, func(own *TracedEvent) bool { return correlationOf(&own.Event) == correlation }):
			relatives = append(relatives, e)
			unlinked = append(unlinked, quoteExcerpt(correlation))
		}
	}
	if len(relatives) <= min(maxRelatives, maxTraced-len(shown)) {
		return relatives
	}
	if len(unlinked) > 0 && !l.hasMoreEvents {
		t.addNote("More events have the correlation ID %s. Trace that to see them.", listSome(unlinked))
	}
	return nil
}

// countSiblings sets OtherEffects on each cause.
func (t *tracer) countSiblings(ctx context.Context, causes, shown []*TracedEvent) error {
	var ids []string
	for _, e := range causes {
		ids = append(ids, e.ID)
	}
	search := t.planEffectSearch(causationID, ids)
	if search == nil {
		return nil
	}
	search.limit = maxCounted
	seen := 0
	err := t.visitEvents(ctx, search, func(e *Event) {
		seen++
		effect := cmp.Or(t.lookUpFound(e), &TracedEvent{Event: *e})
		cause := t.chooseCause(effect)
		if slices.Contains(causes, cause) && !slices.Contains(shown, effect) {
			cause.OtherEffects++
		}
	})
	if seen >= maxCounted {
		t.addNote("There may be more other effects than the trace has counted.")
	}
	return err
}

// buildTree nests each event under its cause, and returns the roots.
func buildTree(events []*TracedEvent) []*TracedEvent {
	sortTraced(events)
	roots := []*TracedEvent{}
	for _, e := range events {
		if slices.Contains(events, e.cause) {
			e.cause.Effects = append(e.cause.Effects, e)
		} else {
			roots = append(roots, e)
		}
	}
	return roots
}

func sortTraced(events []*TracedEvent) {
	slices.SortFunc(events, func(a, b *TracedEvent) int { return compareTraced(&a.Event, &b.Event) })
}
