package dashboard

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
)

// The stream page shows the newest events that match a search, and an open page repeats that search every second.
// Finding a rare match can mean scanning the whole log, so the next search skips the parts that had none. It reads the
// matches themselves again, because they may have been erased or trimmed. For example, if a search of the events up to
// 9,000 has found 17 and 4,200, the next one reads 17, 4,200 and everything after 9,000.

type newest struct {
	rows  []eventRow // newest first, with one more than a page if there are older matches
	last  []int64    // per partition, the last sequence that was searched
	scope searchScope
}

func (n *newest) shown() []eventRow { return n.rows[:min(len(n.rows), maxRows)] }

func (n *newest) hasMore() bool { return len(n.rows) > maxRows }

// searchScope is what has to stay the same for an event that didn't match to remain one that doesn't. The filter
// changes if it has a relative time. It lacks Since, which only moves forward.
type searchScope struct {
	streamID   string
	createdAt  int64
	partitions int
	filter     rheo.Filter
}

// A logSearch is a search that is ready to run.
type logSearch struct {
	*Dashboard
	stream  string
	filter  rheo.Filter
	matches func(e rheo.Event) bool
	isExact bool // every event that the filter selects is a match
	columns []string
}

func (d *Dashboard) newLogSearch(stream string, s *search, columns []string) (*logSearch, error) {
	filter, matches, err := d.parseShownSearch(s)
	return &logSearch{d, stream, filter, matches, !d.searchesShownPayload(s), columns}, err
}

// findNewest returns a search's newest matches. If until is set, it gives the last sequence to search in each partition.
func (d *Dashboard) findNewest(ctx context.Context, info *rheo.StreamInfo, s *search, columns []string, until []int64) (newest, error) {
	q := s.query(info.Name)
	q["columns"] = columns
	return share(ctx, d, "newest "+q.Encode()+" "+formatSequences(until), func(ctx context.Context, known newest) (newest, error) {
		search, err := d.newLogSearch(info.Name, s, columns)
		if err != nil {
			return newest{}, err
		}
		now := newest{last: slices.Clone(info.Last), scope: searchScope{info.ID, info.CreatedAt.UnixMicro(), len(info.Last), search.filter}}
		now.scope.filter.Since = time.Time{}
		for partition := range until {
			now.last[partition] = min(now.last[partition], until[partition])
		}
		if !reflect.DeepEqual(known.scope, now.scope) {
			known = newest{}
		}
		now.rows, err = search.find(ctx, now.last, &known, maxRows+1)
		if err == nil && known.hasMore() && !now.hasMore() { // rows have gone, so older matches take their place
			now.rows, err = search.find(ctx, now.last, &newest{}, maxRows+1)
		}
		if err != nil {
			return known, err
		}
		return now, nil
	})
}

// A span is the part of a partition with after < sequence <= last.
type span struct{ after, last int64 }

// listSpans returns the parts of a partition that a new search has to read, newest first.
func (n *newest) listSpans(partition int, last int64) []span {
	const near = 50 // reading the events in between costs less than another query
	if n.last == nil {
		return []span{{0, last}}
	}
	spans := []span{{n.last[partition], last}}
	for i := range n.rows {
		e := &n.rows[i]
		if e.Partition != partition {
			continue
		}
		if previous := &spans[len(spans)-1]; previous.after-e.Sequence < near {
			previous.after = e.Sequence - 1
		} else {
			spans = append(spans, span{e.Sequence - 1, e.Sequence})
		}
	}
	return spans
}

// find returns the newest matches up to the sequences in last.
func (s *logSearch) find(ctx context.Context, last []int64, known *newest, most int) (rows []eventRow, err error) {
	for partition := range last {
		var found []eventRow
		for _, within := range known.listSpans(partition, last[partition]) {
			found, err = s.appendMatches(ctx, found, partition, within, most)
			if err != nil {
				return nil, err
			}
		}
		rows = mergeNewest(rows, found)
		rows = rows[:min(len(rows), most)]
	}
	return rows, nil
}

// appendMatches appends the matches in a span, newest first, until there are most rows.
func (s *logSearch) appendMatches(ctx context.Context, rows []eventRow, partition int, within span, most int) ([]eventRow, error) {
	if within.after >= within.last || len(rows) == most {
		return rows, nil
	}
	filter := s.filter
	filter.Where = append(slices.Clone(filter.Where), rheo.Condition{Field: "partition", Op: "=", Value: partition},
		rheo.Condition{Field: "sequence", Op: ">", Value: within.after}, rheo.Condition{Field: "sequence", Op: "<=", Value: within.last})
	options := &rheo.QueryOptions{Descending: true}
	if s.isExact {
		options.Limit = most - len(rows)
	}
	for e, err := range s.client.Stream(s.stream).Query(ctx, filter, options) {
		if err != nil {
			return nil, err
		}
		if s.matches(e) {
			e.Payload = s.showPayload(e)
			rows = append(rows, newEventRow(e, s.columns))
		}
		if len(rows) == most {
			break
		}
	}
	return rows, nil
}

// mergeNewest merges two lists that are sorted newest first. Events from the same partition stay in sequence order,
// even if their timestamps are out of order.
func mergeNewest(a, b []eventRow) []eventRow {
	merged := make([]eventRow, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		if isNewer(&a[0].Event, &b[0].Event) {
			merged = append(merged, a[0])
			a = a[1:]
		} else {
			merged = append(merged, b[0])
			b = b[1:]
		}
	}
	return append(append(merged, a...), b...)
}

func isNewer(a, b *rheo.Event) bool {
	if a.Partition == b.Partition {
		return a.Sequence > b.Sequence
	}
	return a.Timestamp.After(b.Timestamp)
}
