package rheo

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"
)

// This file decides which events a trace shows. Say that a monthly run causes 600 invoices, and each invoice a charge:
//
//	run                a cause
//	├─ invoice 7       the match
//	│  └─ charge 7     an effect
//	└─ 599 invoices    siblings, which are only counted
//
// The searches find more events than that. findLineage chooses among them, and searches for what is still missing.

const (
	// maxTraceSteps limits the generations of causes that a trace shows, and its rounds of searches.
	maxTraceSteps = 20
	// maxRelatives is how many events beside its lineage a trace shows. If there are more, it shows none of them.
	maxRelatives = 10
	// maxCounted ends the count of the siblings in a stream.
	maxCounted = 10_000
)

// lineage has the events that a trace was asked for, with their causes and effects.
type lineage struct {
	own    []*TracedEvent // the events that were asked for, and then their effects, the nearest first
	causes []*TracedEvent

	hasMoreEvents bool // than maxTraced
	hasMoreCauses bool // than maxTraceSteps
}

func (l *lineage) listEvents() []*TracedEvent { return slices.Concat(l.own, l.causes) }

// add appends the event to one of the two lists, unless the lineage has it or is full.
func (l *lineage) add(list *[]*TracedEvent, e *TracedEvent) {
	switch {
	case slices.Contains(l.own, e), slices.Contains(l.causes, e):
	case len(l.own)+len(l.causes) >= maxTraced:
		l.hasMoreEvents = true
	default:
		*list = append(*list, e)
	}
}

// findLineage searches for the causes and effects of the matches. Text is that of [Client.Trace], or empty.
//
// Most effects have the correlation ID of their cause, so the first search usually finds all generations. The later
// ones find effects that have only a causation ID, or that the first search has left out among too many siblings.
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

// findCorrelated searches for the correlation IDs of the matches, and for text as a correlation ID.
func (t *tracer) findCorrelated(ctx context.Context, matches []*TracedEvent, text string) error {
	ids := []string{text}
	for _, e := range matches {
		ids = append(ids, correlationOf(&e.Event))
	}
	search := t.planEffectSearch(correlationID, ids)
	if text != "" && len(t.foundByID[text]) == 0 {
		search.since = time.Time{} // nobody knows when the events with this correlation ID begin
	}
	return t.findEvents(ctx, search)
}

// findCauses looks up the IDs that the events name. A correlation ID is usually that of the first cause.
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

// streamOfCause returns "" if the cause may be in any stream: the event names none, or one that the store does not
// have, as after a copy to another name.
func (t *tracer) streamOfCause(e *Event) string {
	name := e.Metadata[causationStream]
	if len(t.options.Streams) > 0 || t.hasStream(name) {
		return name
	}
	return ""
}

// chooseCause returns the cause of an event among those that were found, or nil. If several have its ID, it prefers
// the same correlation ID, then the same key, and then the nearest timestamp.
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

// preferEvents returns the events that fit, or all if none does.
func preferEvents(events []*TracedEvent, fits func(*Event) bool) []*TracedEvent {
	fitting := slices.DeleteFunc(slices.Clone(events), func(e *TracedEvent) bool { return !fits(&e.Event) })
	if len(fitting) == 0 {
		return events
	}
	return fitting
}

// followsFrom reports whether other is the event itself, or one of its causes.
func (e *TracedEvent) followsFrom(other *TracedEvent) bool {
	return e == other || e.cause != nil && e.cause.followsFrom(other)
}

// linkEvents sorts the events that were found, sets the cause of each, and returns the effects of each.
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

// selectLineage chooses among the events that were found. If there are too many, it leaves out the farthest effects.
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
			// An event between two matches counts as an effect, so that its other effects are shown.
			l.causes = slices.DeleteFunc(l.causes, func(cause *TracedEvent) bool { return cause == effect })
			l.add(&l.own, effect)
		}
	}
	return l
}

// selectCauses adds the nearest causes of an event. It adds the first cause even if the chain to it is cut or broken.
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

// selectRelatives returns the other events that have a cause or a correlation ID in common with the lineage, if they
// are few. Otherwise it notes those that countSiblings cannot count.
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
		case correlation == top.Metadata[causationID]: // it follows from an event with the same ID in another stream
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

// countSiblings sets OtherEffects of the causes.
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

// buildTree puts each event below its cause, and returns those whose cause is not among the events.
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
