package rheo

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/search/marks"
	"github.com/rheo-go/rheo/store"
)

// A trace must not take an hour just because one stream has a billion events. Each search therefore has a budget, which
// it spends in small steps, round-robin across the partitions. It starts where the events are most likely to be: at the
// end of the log for a key, and at the time of the cause for effects. Whatever remains when the budget runs out is
// reported in Trace.NotSearched.

// These are the values of [TraceGap].For. Add any new one to noteGaps as well.
const (
	forIDs       = "IDs"
	forKey       = "the key"
	forEffects   = "effects"
	forScheduled = "scheduled events"
)

const (
	// traceStep is the most events that a single query scans.
	traceStep = marks.FirstStep - 1
	// leastStepCost is the minimum charged per query, so that the budget also limits the number of round trips.
	leastStepCost = 1000
)

// searchMemory carries state from one search of a trace to the next.
type searchMemory struct {
	report   func(searched, total int64) // may be nil
	searched int64                       // progress so far, for report
	askedIDs map[streamAndID]bool
	kept     map[string]*keptSample // by stream; truncated samples are mentioned in the trace's notes
}

func newSearchMemory(report func(searched, total int64)) searchMemory {
	return searchMemory{report: report, askedIDs: make(map[streamAndID]bool), kept: make(map[string]*keptSample)}
}

// traceSearch describes one search across all streams.
type traceSearch struct {
	subject string // becomes TraceGap.For; forKey also makes each query return the newest events first
	filter  Filter
	// limit is the number of results after which the search of a stream stops.
	limit int
	// The search spreads out from pivot in both directions, but goes back no further than since. A zero pivot means the
	// end of the log, and a zero since means its beginning.
	pivot, since time.Time
}

// logPart is a part of a stream that remains to be searched.
type logPart struct {
	stream *StreamInfo
	// isWhole is true if the stream is short or indexed, so that one query covers all of it. Block is then unused.
	isWhole bool
	store.Block
	isAscending bool
}

func (p *logPart) countEvents() int64 {
	if p.isWhole {
		return p.stream.Events
	}
	return marks.Size(p.Block)
}

// takeStep returns the conditions and cost of the next query, and shrinks the part by the range that it covers.
func (p *logPart) takeStep(budget int64) (where []Condition, cost int64) {
	if p.isWhole {
		if p.stream.Events > traceStep { // a long stream is queried whole only if it has an index
			return nil, leastStepCost
		}
		return nil, max(p.stream.Events, leastStepCost)
	}
	size := min(traceStep, max(budget, leastStepCost), p.countEvents())
	first := p.First
	if p.isAscending {
		p.First += size
	} else {
		p.Last -= size
		first = p.Last + 1
	}
	return []Condition{{"partition", "=", p.Partition}, {"sequence", ">=", first}, {"sequence", "<=", first + size - 1}}, max(size, leastStepCost)
}

// findKey returns the key's latest events from each stream.
func (t *tracer) findKey(ctx context.Context, key string) ([]Event, error) {
	filter := Filter{Keys: []string{key}}
	return t.search(ctx, &traceSearch{subject: forKey, filter: filter, limit: t.options.Limit + 1})
}

// planEffectSearch returns a search for events in which the named metadata entry has one of the values. It returns nil
// if all values are empty.
func (t *tracer) planEffectSearch(name string, values []string) *traceSearch {
	const clockError = time.Minute // allowed clock skew between producers
	values = slices.Compact(slices.Sorted(slices.Values(values)))
	values = slices.DeleteFunc(values, func(value string) bool { return value == "" })
	if len(values) == 0 {
		return nil
	}
	s := &traceSearch{subject: forEffects, limit: maxTraced + 1}
	s.filter.Where = []Condition{{"metadata." + name, "in", values}}
	for _, e := range t.found {
		at := e.Timestamp.Add(-clockError)
		if e.IsMatch && at.After(s.pivot) {
			s.pivot = at
		}
		if s.since.IsZero() || at.Before(s.since) {
			s.since = at
		}
	}
	return s
}

// findEvents adds the results of s, which may be nil, to the tracer.
func (t *tracer) findEvents(ctx context.Context, s *traceSearch) error {
	if s == nil {
		return nil
	}
	return t.visitEvents(ctx, s, func(e *Event) { t.addEvent(e) })
}

// streamAndID is an ID to look up. An empty stream means all streams.
type streamAndID struct{ stream, id string }

// findIDs returns the events with the wanted IDs, skipping IDs that this trace has already looked up.
func (t *tracer) findIDs(ctx context.Context, wanted []streamAndID) (found []Event, err error) {
	byStream := make(map[string][]string)
	wanted = slices.DeleteFunc(wanted, func(w streamAndID) bool { return t.searches.askedIDs[w] || checkName("id", w.id) != nil })
	for _, w := range wanted {
		t.searches.askedIDs[w] = true
		byStream[w.stream] = append(byStream[w.stream], w.id)
	}
	end := t.chooseEnd()
	for _, s := range t.sortStreams() {
		ids := slices.Compact(slices.Sorted(slices.Values(slices.Concat(byStream[""], byStream[s.Name]))))
		if len(ids) == 0 {
			continue
		}
		if isOver(end) {
			t.noteGap(s.Name, forIDs, s.Events)
			continue
		}
		events, err := t.client.Stream(s.Name).lookUpIDs(ctx, s, ids)
		if err == nil {
			var kept []Event
			kept, err = t.findKept(ctx, s, Filter{IDs: ids})
			events = append(events, kept...)
		}
		if err != nil && !errors.Is(err, ErrNotFound) {
			return nil, err
		}
		found = append(found, events...)
	}
	missing := listMissingIDs(wanted, found)
	if len(missing) == 0 || !t.client.store.Capabilities().ForgetsIDs {
		return found, nil
	}
	old, err := t.search(ctx, &traceSearch{subject: forIDs, filter: Filter{IDs: missing}, limit: maxTraced})
	return append(found, old...), err
}

func listMissingIDs(wanted []streamAndID, found []Event) (missing []string) {
	has := make(map[streamAndID]bool)
	for _, e := range found {
		has[streamAndID{e.Stream, e.ID}] = true
		// An event that names its own ID as its cause refers to an event in another stream, which we still have to
		// find.
		if e.Metadata[causationID] != e.ID {
			has[streamAndID{id: e.ID}] = true
		}
	}
	for _, w := range wanted {
		if !has[w] {
			missing = append(missing, w.id)
		}
	}
	return missing
}

// lookUpIDs looks up the IDs in the index of every partition. The result includes erased events.
func (s *Stream) lookUpIDs(ctx context.Context, info *StreamInfo, ids []string) (found []Event, err error) {
	var wanted []eventID
	for partition, last := range info.Last {
		for _, id := range ids {
			if last >= info.First[partition] {
				wanted = append(wanted, eventID{partition, id})
			}
		}
	}
	for some := range slices.Chunk(wanted, idsPerCall) {
		events, err := s.readByID(ctx, some)
		if err != nil {
			return nil, err
		}
		for _, e := range events {
			e.Stream = s.name
			if e.Partition < len(info.First) && e.Sequence >= info.First[e.Partition] {
				found = append(found, e)
			}
		}
	}
	return found, nil
}

// keptSample caches a stream's first retained copies (stream_kept_events.go).
type keptSample struct {
	events []Event
	isCut  bool
}

// findKept returns the matching retained copies of trimmed events, which queries don't return. It reads and caches up
// to 5,000 per stream. Any further copies can be found only by ID or key, and only on some stores.
func (t *tracer) findKept(ctx context.Context, info *StreamInfo, filter Filter) (found []Event, err error) {
	if !wasTrimmed(info) {
		return nil, nil
	}
	s := t.client.Stream(info.Name)
	sample := t.searches.kept[info.Name]
	if sample == nil {
		sample, err = s.readKeptSample(ctx, info)
		if err != nil {
			return nil, err
		}
		t.searches.kept[info.Name] = sample
	}
	candidates := slices.Clip(sample.events)
	var offsets []offset
	if sample.isCut {
		offsets, _, err = s.findKept(ctx, &filter)
	}
	for i := 0; i < len(offsets) && err == nil; i++ {
		var e *Event
		e, err = s.readAt(ctx, offsets[i])
		if e != nil {
			candidates = append(candidates, *e)
		}
	}
	where, parseErr := filter.parse()
	for i := range candidates {
		if meetsAll(where, &candidates[i]) {
			found = append(found, candidates[i])
		}
	}
	return found, cmp.Or(err, parseErr)
}

func (s *Stream) readKeptSample(ctx context.Context, info *StreamInfo) (*keptSample, error) {
	const (
		mostEvents = 5000
		mostBytes  = 32 << 20
	)
	sample := new(keptSample)
	bytes := 0
	for e, err := range s.keptEvents(ctx, info, Filter{}) {
		if err != nil {
			return nil, err
		}
		if len(sample.events) == mostEvents || bytes > mostBytes {
			sample.isCut = true
			break
		}
		sample.events = append(sample.events, e)
		bytes += sizeOf(&e)
	}
	return sample, nil
}

// sortStreams returns the streams that have ever had events, starting with those in which the trace has found some.
func (t *tracer) sortStreams() []*StreamInfo {
	var traced, others []*StreamInfo
	for i := range t.streams {
		s := &t.streams[i]
		if slices.ContainsFunc(t.found, func(e *TracedEvent) bool { return e.Stream == s.Name }) {
			traced = append(traced, s)
		} else if s.Events > 0 || wasTrimmed(s) {
			others = append(others, s)
		}
	}
	return append(traced, others...)
}

// chooseEnd returns a search's deadline, which allows it half of the remaining time so that later searches get a share.
func (t *tracer) chooseEnd() time.Time {
	if t.deadline.IsZero() {
		return time.Time{}
	}
	return time.Now().Add(time.Until(t.deadline) / 2)
}

func isOver(end time.Time) bool { return !end.IsZero() && time.Now().After(end) }

func (t *tracer) search(ctx context.Context, s *traceSearch) (found []Event, err error) {
	err = t.visitEvents(ctx, s, func(e *Event) { found = append(found, *e) })
	return found, err
}

// visitEvents visits the matching events until the budget or the time runs out. It ignores streams that are deleted in
// the meantime.
func (t *tracer) visitEvents(ctx context.Context, s *traceSearch, visit func(*Event)) error {
	end := t.chooseEnd()
	queue, kept, err := t.planSearch(ctx, s, end)
	if err != nil {
		return err
	}
	for i := range kept {
		visit(&kept[i])
	}
	var planned int64
	for i := range queue {
		planned += max(queue[i].countEvents(), leastStepCost)
	}
	total := t.searches.searched + min(planned, t.options.MaxSearched)
	counts := make(map[string]int)
	left := make(map[string]int64)
	for budget := t.options.MaxSearched; len(queue) > 0; queue = queue[1:] {
		part := queue[0]
		name := part.stream.Name
		if counts[name] >= s.limit {
			continue
		}
		if budget <= 0 || isOver(end) {
			left[name] += part.countEvents()
			continue
		}
		if t.searches.report != nil {
			t.searches.report(min(t.searches.searched, total), total)
		}
		where, cost := part.takeStep(budget)
		budget -= cost
		t.searches.searched += cost
		filter := s.filter
		filter.Where = slices.Concat(filter.Where, where)
		for e, err := range t.client.Stream(name).query(ctx, filter, QueryOptions{Descending: s.subject == forKey, Limit: s.limit}) {
			if errors.Is(err, ErrNotFound) {
				break
			}
			if err != nil {
				return err
			}
			visit(&e)
			counts[name]++
		}
		if !part.isWhole && part.countEvents() > 0 {
			queue = append(queue, part)
		}
	}
	t.searches.searched = total
	for _, name := range slices.Sorted(maps.Keys(left)) {
		t.noteGap(name, s.subject, left[name])
	}
	return nil
}

// planSearch returns the parts of all streams that need searching, along with the matching retained copies.
func (t *tracer) planSearch(ctx context.Context, s *traceSearch, end time.Time) (queue []logPart, kept []Event, err error) {
	for _, stream := range t.sortStreams() {
		if isOver(end) {
			queue = append(queue, logPart{stream: stream, isWhole: true})
			continue
		}
		parts, planErr := t.client.Stream(stream.Name).listParts(ctx, stream, s)
		copies, keptErr := t.findKept(ctx, stream, s.filter)
		if err := cmp.Or(planErr, keptErr); err != nil && !errors.Is(err, ErrNotFound) {
			return nil, nil, err
		}
		queue = append(queue, parts...)
		kept = append(kept, copies...)
	}
	return queue, kept, nil
}

// listParts returns the parts of the stream that may contain matching events.
func (s *Stream) listParts(ctx context.Context, info *StreamInfo, search *traceSearch) (parts []logPart, err error) {
	if info.Events == 0 {
		return nil, nil
	}
	isByKey := len(search.filter.Keys) > 0
	isWhole := info.Events <= traceStep && !isByKey
	if info.Events > traceStep {
		isWhole, err = s.hasIndexFor(ctx, search.filter)
	}
	if err != nil || isWhole {
		return []logPart{{stream: info, isWhole: true}}, err
	}
	since, err := s.resolveOr(ctx, info, search.since, make([]int64, len(info.Last)))
	if err != nil {
		return nil, err
	}
	pivot, err := s.resolveOr(ctx, info, search.pivot, info.Last)
	if err != nil {
		return nil, err
	}
	var earlier []logPart
	for partition, last := range info.Last {
		if isByKey && partition != partitionOf(search.filter.Keys[0], len(info.Last)) {
			continue
		}
		first := max(info.First[partition], since[partition]+1)
		middle := max(first-1, pivot[partition])
		parts = append(parts, logPart{stream: info, Block: store.Block{Partition: partition, First: middle + 1, Last: last}, isAscending: true})
		earlier = append(earlier, logPart{stream: info, Block: store.Block{Partition: partition, First: first, Last: middle}})
	}
	return slices.DeleteFunc(append(parts, earlier...), func(p logPart) bool { return p.countEvents() <= 0 }), nil
}

// resolveOr resolves a time to sequence numbers, or returns other if the time is zero or out of range.
func (s *Stream) resolveOr(ctx context.Context, info *StreamInfo, at time.Time, other []int64) ([]int64, error) {
	if at.IsZero() || checkTimestamp(at) != nil {
		return other, nil //nolint:nilerr // no event has such a time
	}
	return s.resolveTime(ctx, info, at)
}

func (s *Stream) hasIndexFor(ctx context.Context, filter Filter) (bool, error) {
	r, err := s.queryRequest(ctx, filter, QueryOptions{})
	// A search by ID must scan the log, because it runs only after the store's ID index has missed those IDs.
	if err != nil || len(filter.IDs) > 0 {
		return false, err
	}
	log, err := s.client.store.OpenLog(ctx, s.name)
	if err != nil || log == nil {
		return false, err
	}
	return log.HasIndexFor(ctx, r)
}

// Stores can list scheduled events only by due time, so a trace scans them, soonest first, until its budget runs out,
// and reports how many it skipped.

// scheduledCost is how much of MaxSearched one scheduled event uses. It is high because the store can't filter them,
// and has to transfer every one.
const scheduledCost = 20

// findScheduled returns the scheduled events whose ID, key or correlation ID is the search text, that share a key with
// a match, or that were caused by one of the given events. Pass the tracer's own nodes, because they are compared by
// pointer.
func (t *tracer) findScheduled(ctx context.Context, text string, events []*TracedEvent) ([]ScheduledEvent, error) {
	keys := map[string]bool{text: true}
	for _, e := range events {
		if e.IsMatch {
			keys[e.Key] = true
		}
	}
	delete(keys, "")
	var found []ScheduledEvent
	hasMore := false
	err := t.visitScheduled(ctx, func(e *ScheduledEvent) {
		isEffect := slices.Contains(events, t.chooseCause(&TracedEvent{Event: e.Event}))
		if !keys[e.Key] && e.ID != text && correlationOf(&e.Event) != text && !isEffect {
			return
		}
		found = append(found, *e)
		slices.SortStableFunc(found, func(a, b ScheduledEvent) int { return a.At.Compare(b.At) })
		if len(found) > t.options.Limit {
			found = found[:t.options.Limit]
			hasMore = true
		}
	})
	if hasMore {
		t.noteCut("More events are scheduled. These are the next %d.", len(found))
	}
	return found, err
}

// visitScheduled visits the scheduled events of all streams until the budget or the time runs out.
func (t *tracer) visitScheduled(ctx context.Context, visit func(*ScheduledEvent)) error {
	streams, err := t.listSchedulingStreams(ctx)
	if err != nil {
		return err
	}
	end := t.chooseEnd()
	budget := t.options.MaxSearched / scheduledCost
	for i, name := range streams {
		share := budget / int64(len(streams)-i)
		read, isCut, err := t.client.Stream(name).visitScheduled(ctx, visit, func(read int64) bool {
			return read >= share || isOver(end)
		})
		budget -= read
		if isCut {
			var all int64
			all, err = t.client.store.CountScheduled(ctx, name)
			t.noteGap(name, forScheduled, all-read)
		}
		if err != nil && !errors.Is(err, ErrNotFound) {
			return err
		}
	}
	return nil
}

func (t *tracer) listSchedulingStreams(ctx context.Context) ([]string, error) {
	if !t.client.store.canSchedule() || len(t.streams) == 0 {
		return nil, nil
	}
	var names []string
	for i := range t.streams {
		names = append(names, t.streams[i].Name)
	}
	next, _, err := t.client.store.NextScheduled(ctx, names)
	if errors.Is(err, ErrRefused) { // the database role may have access only to the log
		t.addNote("Scheduled events were not searched: %v.", err)
		return nil, nil
	}
	return slices.DeleteFunc(names, func(name string) bool { return next[name].IsZero() }), err
}

func (s *Stream) visitScheduled(
	ctx context.Context, visit func(*ScheduledEvent), mustStop func(read int64) bool,
) (read int64, isCut bool, err error) {
	if mustStop(0) {
		return 0, true, nil
	}
	for e, err := range s.Scheduled(ctx, Filter{}) {
		if err != nil {
			return read, false, err
		}
		e.Stream = s.name
		visit(&e)
		read++
		if mustStop(read) {
			return read, true, nil
		}
	}
	return read, false, nil
}
