package redisstore

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Filters are evaluated in Go, so the script that leases events can't apply them. A fetch for a filtered group
// therefore takes three steps:
//
//   1. fetch.lua reports which events are new to the group, say 101 to 400. If there are few, the reply includes them.
//   2. selectEvents reads those events, and finds that 130 and 377 match the filter.
//   3. fetch.lua receives this selection, leases the two events, and skips the others.
//
// The group never sees a skipped event again, so a selection must contain every match in its range. The encoding must
// match fetch_selected.lua.

// newRange is the range of events after a group's position, which need filtering. Those up to cursor are being
// replayed, so the filter doesn't apply to them.
type newRange struct {
	after, cursor, last int64
	isFilterKnown       bool  // the partition confirmed that our cached filter is current
	fence               int64 // the group's fencing token, whose change invalidates a selection (group_state.lua)
	entries             []any // the whole range, if the script has already read it
}

// selection holds the events in the range (after, through] that match a group's filter.
type selection struct {
	after, through int64
	fence          int64 // copied from the newRange
	sequences      []int64
	texts          []any // the encoded events
	bytes          int
	gaps           []byte // "first:last " for each range that is missing from the log
	// last and beginning are the sequence and first bytes of the last event read. They let the script detect that a
	// failover has replaced the log.
	last      int64
	beginning string
}

func (s *selection) appendTo(args []any) []any {
	args = append(args, formatInt(s.after), formatInt(s.through), formatInt(s.last), s.beginning, string(s.gaps), formatInt(s.fence))
	for _, sequence := range s.sequences {
		args = append(args, formatInt(sequence))
	}
	return args
}

// noteRead records that an event was read, whether or not it matches the filter.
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

func (s *selection) noteGapBefore(sequence int64) {
	first := max(s.after, s.last) + 1
	if first < sequence {
		s.gaps = fmt.Appendf(s.gaps, "%d:%d ", first, sequence-1)
	}
}

func (s *selection) findTexts(sequences []int64) []any {
	texts := make([]any, len(sequences))
	for i, sequence := range sequences {
		if at, found := slices.BinarySearch(s.sequences, sequence); found {
			texts[i] = s.texts[at]
		}
	}
	return texts
}

// confirmFilter reloads the group, because its cached filter may be stale.
func (f *fetch) confirmFilter(ctx context.Context) error {
	g, err := f.loadGroup(ctx, f.group.stream, f.group.name)
	if err != nil {
		return err
	}
	if err := storeparts.CheckGroupID(f.group.identity, g.identity); err != nil {
		return err
	}
	f.group = g
	return nil
}

// countAhead returns how many extra matches to select when other fetches have leased the previous selection first. They
// will probably advance as far again, so without a margin this fetch would keep losing the race.
func countAhead(last *selection, next *newRange) int {
	const most = 1000
	if last == nil {
		return 0
	}
	passed := max(next.after-last.after, 0)
	return int(min(2*passed, most))
}

// selectEvents filters new events until it has as many matches as the fetch still needs, plus the margin in ahead. If
// another fetch leases them in the meantime, fetch.lua notices.
func (f *fetch) selectEvents(ctx context.Context, partition int, next *newRange, ahead int) (*selection, error) {
	if !next.isFilterKnown {
		if err := f.confirmFilter(ctx); err != nil {
			return nil, err
		}
	}
	where := storekit.FilterOf(f.request, f.group.where)
	wantedEvents := f.request.CountWantedNew() - len(f.deliveries) + ahead
	wantedBytes := cmp.Or(f.bytesLeft(), math.MaxInt)
	s := &selection{after: next.after, through: min(next.last, next.after+storeparts.MaxSelected), fence: next.fence}
	p := part{f.group.stream, partition}
	size := newPageSize()
	// XRANGE has no byte limit, so we estimate how many events fit in a page from the size of recent ones.
	pageLimit := cmp.Or(f.request.MaxBytes, math.MaxInt) / 4
	eventBytes := &f.group.fetches.eventBytes
	lastSize := eventBytes.Swap(0)
	for from := s.after + 1; from <= s.through; {
		expected := int(max(lastSize, eventBytes.Load(), 1))
		size.count = min(size.count, max(pageLimit/expected, 1))
		entries, pageBytes, err := f.readNewPage(ctx, p, next, store.Range{From: from, To: s.through}, size.count, expected)
		if err != nil {
			// The page may have been too large, so make the next one smaller.
			eventBytes.Store(int64(pageLimit / max(size.count/4, 1)))
			return nil, err
		}
		eventBytes.Store(max(eventBytes.Load(), int64(pageBytes/max(len(entries), 1))))
		for _, entry := range entries {
			sequence, text := splitEntry(entry)
			if sequence == 0 { // another program added this entry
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

// readNewPage returns up to count entries from r (or all of next's entries, if the script supplied them), and their
// events' full size in bytes.
//
// A backlog of small events is read with a plain XRANGE, which takes Redis a quarter of the time that a script would.
// If the events are large, or too few for that time to matter, a script strips the payloads of the types that the
// filter excludes.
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

// matchesFilter reports whether an event matches the filter. Unreadable events match, so that they aren't skipped
// silently.
func matchesFilter(where []store.Predicate, p part, sequence int64, text string) bool {
	e := rheo.Event{Stream: p.name, Partition: p.number, Sequence: sequence}
	return decodeEvent(&e, text) != nil || storequery.Match(where, &e)
}

func (rs *redisStore) readEntries(ctx context.Context, p part, first, last int64, count int) ([]any, error) {
	return runReads(ctx, rs, func() ([]any, error) {
		return rs.client.Do(ctx, "xrange", p.keys().log, first, last, "count", count).Slice()
	})
}
