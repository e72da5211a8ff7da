package redisstore

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Filters are Go code, so the script that leases events cannot apply them. A fetch of a group with a filter takes three
// steps:
//
//  1. fetch.lua replies which events are new to the group, say 101 to 400. If they are few, the reply includes them.
//  2. selectEvents reads them and finds that the filter selects 130 and 377.
//  3. fetch.lua gets this selection, leases the two events, and passes the others.
//
// The group never sees an event again that a selection has passed, so a selection must have every match of its range.
// fetch_selected.lua reads it, and must change with it.

// newRange says which events of a partition a group has not passed. It has had the events up to cursor before: they are replayed, so its filter
// does not apply to them.
type newRange struct {
	after, cursor, last int64
	isFilterKnown       bool  // the partition has confirmed the filter that this process has cached
	fence               int64 // changes if a selection may be outdated; see group_state.lua
	entries             []any // the whole range, if the script has read it
}

// selection has the events that the filter of a group selects, among those after one sequence and up to another.
type selection struct {
	after, through int64
	fence          int64 // of its newRange
	sequences      []int64
	texts          []any // of the events, as Redis has them
	bytes          int
	gaps           []byte // "first:last " for each range of events that the log does not have
	// last and beginning are the sequence and the first bytes of the last event that was read. With them the script notices another log.
	last      int64
	beginning string
}

// appendTo adds the selection to the arguments of fetch.lua.
func (s *selection) appendTo(args []any) []any {
	args = append(args, formatInt(s.after), formatInt(s.through), formatInt(s.last), s.beginning, string(s.gaps), formatInt(s.fence))
	for _, sequence := range s.sequences {
		args = append(args, formatInt(sequence))
	}
	return args
}

// noteRead notes the next event of the log, whether the filter selects it or not.
func (s *selection) noteRead(sequence int64, text string) {
	const beginningBytes = 64 // enough for the timestamp and a UUID
	s.noteGapBefore(sequence)
	s.last = sequence
	s.beginning = text[:min(len(text), beginningBytes)]
}

func (s *selection) add(sequence int64, text string) {
	s.sequences = append(s.sequences, sequence)
	s.texts = append(s.texts, text)
	s.bytes += len(text)
}

// noteGapBefore notes that the log has no events between the last one that was read and this sequence.
func (s *selection) noteGapBefore(sequence int64) {
	first := max(s.after, s.last) + 1
	if first < sequence {
		s.gaps = fmt.Appendf(s.gaps, "%d:%d ", first, sequence-1)
	}
}

// findTexts returns the texts of the events with these sequences.
func (s *selection) findTexts(sequences []int64) []any {
	texts := make([]any, len(sequences))
	for i, sequence := range sequences {
		if at, found := slices.BinarySearch(s.sequences, sequence); found {
			texts[i] = s.texts[at]
		}
	}
	return texts
}

// confirmFilter reloads the group, whose cached filter may be stale.
func (f *fetch) confirmFilter(ctx context.Context) error {
	g, err := f.loadGroup(ctx, f.group.stream, f.group.name)
	if err != nil {
		return err
	}
	if err := storekit.CheckGroupID(f.group.identity, g.identity); err != nil {
		return err
	}
	f.group = g
	return nil
}

// countAhead returns how many more matches a selection needs than its fetch, if other fetches have overtaken the last
// one. They will probably pass as many events again, so the fetch would otherwise lose each race for the same few events.
func countAhead(last *selection, next *newRange) int {
	const most = 1000
	if last == nil {
		return 0
	}
	passed := max(next.after-last.after, 0)
	return int(min(2*passed, most))
}

// selectEvents compares new events with the filter of the group, until it has as many as the fetch still needs, and ahead more. If another fetch
// leases them meanwhile, fetch.lua notices.
func (f *fetch) selectEvents(ctx context.Context, partition int, next *newRange, ahead int) (*selection, error) {
	if !next.isFilterKnown {
		if err := f.confirmFilter(ctx); err != nil {
			return nil, err
		}
	}
	where := storekit.FilterOf(f.request, f.group.where)
	wantedEvents := f.request.CountWantedNew() - len(f.deliveries) + ahead
	wantedBytes := cmp.Or(f.bytesLeft(), math.MaxInt)
	s := &selection{after: next.after, through: min(next.last, next.after+storekit.MaxSelected), fence: next.fence}
	p := part{f.group.stream, partition}
	size := newPageSize()
	// XRANGE has no limit in bytes, so the size of the last events decides how many fit into a page.
	pageLimit := cmp.Or(f.request.MaxBytes, math.MaxInt) / 4
	eventBytes := &f.group.fetches.eventBytes
	lastSize := eventBytes.Swap(0)
	for from := s.after + 1; from <= s.through; {
		expected := int(max(lastSize, eventBytes.Load(), 1))
		size.count = min(size.count, max(pageLimit/expected, 1))
		entries, pageBytes, err := f.readNewPage(ctx, p, next, store.Range{From: from, To: s.through}, size.count, expected)
		if err != nil {
			eventBytes.Store(int64(pageLimit / max(size.count/4, 1))) // the page may have been too large
			return nil, err
		}
		eventBytes.Store(max(eventBytes.Load(), int64(pageBytes/max(len(entries), 1))))
		for _, entry := range entries {
			sequence, text := splitEntry(entry)
			if sequence == 0 { // another program has added the entry
				continue
			}
			s.noteRead(sequence, text)
			isReplayed := sequence <= next.cursor
			if !isReplayed && !matchesFilter(where, p, sequence, text) {
				continue
			}
			s.add(sequence, text)
			if len(s.sequences) == wantedEvents || s.bytes >= wantedBytes {
				s.through = sequence
				return s, nil
			}
		}
		if next.entries != nil || len(entries) < size.count {
			break
		}
		from = max(from, s.last) + 1
		size.adaptTo(pageBytes)
	}
	s.noteGapBefore(s.through + 1)
	return s, nil
}

// readNewPage returns the first entries of a part of next, and the size of their events in the log.
//
// A backlog of small events is read without a script, because Redis then needs a quarter of the time. If the events are
// large, or too few for that time to matter, the payloads of the types that the filter excludes stay on the server.
func (f *fetch) readNewPage(ctx context.Context, p part, next *newRange, r store.Range, count, eventBytes int) (entries []any, bytes int, err error) {
	const largeEvent = 2048 // bytes
	if next.entries != nil {
		return next.entries, countEntryBytes(next.entries), nil
	}
	types := listWantedTypes(storekit.FilterOf(f.request, f.group.where))
	hasManySmall := r.To-r.From >= firstPage && eventBytes < largeEvent
	if len(types) == 0 || hasManySmall {
		entries, err = f.readEntries(ctx, p, r.From, r.To, count)
		return entries, countEntryBytes(entries), err
	}
	page, err := f.readHeaderPage(ctx, p, r, count, wantedPayloads{through: next.cursor, types: types})
	return page.entries, page.bytes, err
}

func countEntryBytes(entries []any) (bytes int) {
	for _, entry := range entries {
		_, text := splitEntry(entry)
		bytes += len(text)
	}
	return bytes
}

// matchesFilter reports whether the filter selects an event. It selects events that it cannot read, so that somebody notices them.
func matchesFilter(where []store.Predicate, p part, sequence int64, text string) bool {
	e := rheo.Event{Stream: p.name, Partition: p.number, Sequence: sequence}
	return decodeEvent(&e, text) != nil || storekit.Match(where, &e)
}

func (rs *redisStore) readEntries(ctx context.Context, p part, first, last int64, count int) ([]any, error) {
	return runReads(ctx, rs, func() ([]any, error) {
		return rs.client.Do(ctx, "xrange", p.keys().log, first, last, "count", count).Slice()
	})
}
