package redisstore

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
)

// newRange says which events of a partition a group has not passed. It has had the events up to cursor before: they are replayed, so its filter
// does not apply to them.
type newRange struct{ after, cursor, last int64 }

// selection has the events that the filter of a group selects, among those after one sequence and up to another.
type selection struct {
	after, through int64
	sequences      []int64
	texts          []any // of the events, as Redis has them
}

// findTexts returns the texts of the entries with these IDs.
func (s *selection) findTexts(ids []any) []any {
	texts := make([]any, len(ids))
	for i, id := range ids {
		if at, found := slices.BinarySearch(s.sequences, entrySequence(id)); found {
			texts[i] = s.texts[at]
		}
	}
	return texts
}

// selectEvents compares new events with the filter of the group, until it has as many as the fetch still needs. It reads them without a
// script, because Redis then needs a quarter of the time. If another fetch leases them meanwhile, fetch.lua notices.
func (f *fetch) selectEvents(ctx context.Context, partition int, next *newRange) (*selection, error) {
	wanted := f.request.Max - len(f.deliveries)
	s := &selection{after: next.after, through: min(next.last, next.after+storekit.MaxSelected)}
	p := part{f.group.stream, partition}
	size := newPageSize()
	for from := s.after + 1; from <= s.through; {
		entries, err := f.readEntries(ctx, p, from, s.through, size.count)
		if err != nil {
			return nil, err
		}
		bytes := 0
		for _, entry := range entries {
			sequence, text := splitEntry(entry)
			bytes += len(text)
			if sequence == 0 || sequence > next.cursor && !f.matchesFilter(p, sequence, text) {
				continue
			}
			s.sequences, s.texts = append(s.sequences, sequence), append(s.texts, text)
			if len(s.sequences) == wanted {
				s.through = sequence
				return s, nil
			}
		}
		if len(entries) < size.count {
			break
		}
		last, _ := splitEntry(entries[len(entries)-1])
		from = last + 1
		size.adaptTo(bytes)
	}
	return s, nil
}

// matchesFilter reports whether the filter selects an event. It selects events that it cannot read, so that somebody notices them.
func (f *fetch) matchesFilter(p part, sequence int64, text string) bool {
	e := rheo.Event{Stream: p.name, Partition: p.number, Sequence: sequence}
	return decodeEvent(&e, text) != nil || storekit.Match(f.request.Where, &e)
}

func (rs *redisStore) readEntries(ctx context.Context, p part, first, last int64, count int) ([]any, error) {
	return runReads(ctx, rs, func() ([]any, error) {
		return rs.client.Do(ctx, "xrange", p.keys().log, first, last, "count", count).Slice()
	})
}
