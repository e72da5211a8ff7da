package rheo

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/marks"
	"github.com/rheo-go/rheo/store"
)

// search answers a query that no index helps with. One statement for it could read a whole log, and would fail under a statement timeout.
// So a search asks the store for one small range of events after the other. If the query selects or sorts by time, package marks tells it
// which ranges it can leave out.
type search struct {
	log    SearchLog
	finder *marks.Finder
	total  int64 // the number of events in the ranges that the query began with
	done   int64
	budget int64 // how many events the next call may read; it grows up to finder.Step
}

// firstBudget is small, because marks usually lead right to the wanted events.
const firstBudget = 1024

// readPageFunc returns one page of a query, as [Store.Query] does.
type readPageFunc func(ctx context.Context, r store.QueryRequest) (page []Event, more bool, err error)

// choosePages returns the function that reads the pages of a query, one after the other.
func (s *Stream) choosePages(ctx context.Context, r *store.QueryRequest) (readPageFunc, error) {
	if !needsSearch(r) {
		return s.client.store.Query, nil
	}
	log, err := s.client.store.OpenLog(ctx, s.name)
	if err != nil || log == nil {
		return s.client.store.Query, err
	}
	hasIndex, err := log.HasIndexFor(ctx, *r)
	if err != nil || hasIndex {
		return func(ctx context.Context, r store.QueryRequest) ([]Event, bool, error) { return log.Query(ctx, r, nil) }, err
	}
	info, err := s.readInfo(ctx, s.client.store)
	if err == nil {
		err = checkSameStream(log, &info)
	}
	if err != nil {
		return nil, err
	}
	times := selectTimes(r.Where)
	finder := marks.NewFinder(marks.Log{Marks: log, First: info.First, Last: info.Last}, selectBlocks(r, len(info.Last)), times)
	found := &search{log: log, finder: finder, total: finder.Remaining(), budget: finder.Step}
	if r.ByTime || times != marks.AllTimes {
		found.budget = firstBudget
		err = finder.UseMarks(ctx)
	}
	wantsOldEvents := times.Newest != marks.AllTimes.Newest || r.ByTime && !r.Descending
	if err == nil && wantsOldEvents {
		err = finder.MeasureEnds(ctx)
	}
	if r.ByTime {
		return found.readByTime, err
	}
	return found.readBySequence, err
}

// readBySequence returns the events of the next ranges that have any.
func (s *search) readBySequence(ctx context.Context, r store.QueryRequest) (page []Event, more bool, err error) {
	f := s.finder
	defer f.Pause()
	isReady := func(c *marks.Candidate) bool { return f.IsNarrow(c) || f.IsWanted(c) }
	for len(page) == 0 && len(f.Candidates) > 0 {
		s.reportProgress(ctx)
		f.SortBySequence(r.Descending)
		if !isReady(f.Candidates[0]) {
			if err := f.Refine(ctx, isReady); err != nil {
				return nil, false, err
			}
			continue
		}
		within := s.chooseRanges(isReady, r.Descending)
		page, more, err = s.log.Query(ctx, r, within)
		if f.SlowDown(err) {
			continue
		}
		if err != nil {
			return nil, false, err
		}
		if more && len(page) > 0 {
			keepRangesUpTo(within, &page[len(page)-1], r.Descending)
		}
		s.takeRanges(within)
		s.budget = min(4*s.budget, f.Step)
	}
	return page, len(f.Candidates) > 0, nil
}

// keepRangesUpTo cuts off what follows an event.
func keepRangesUpTo(ranges map[int]store.Range, last *Event, descending bool) {
	for partition, r := range ranges {
		switch {
		case partition == last.Partition && descending:
			ranges[partition] = store.Range{From: last.Sequence, To: r.To}
		case partition == last.Partition:
			ranges[partition] = store.Range{From: r.From, To: last.Sequence}
		case (partition < last.Partition) == descending:
			delete(ranges, partition)
		}
	}
}

// chooseRanges returns the ranges for one call to the store: those of the first candidates, as far as they are ready and the budget goes.
func (s *search) chooseRanges(isReady func(*marks.Candidate) bool, descending bool) map[int]store.Range {
	left := min(s.budget, s.finder.Step)
	ranges := make(map[int]store.Range)
	for _, c := range s.finder.Candidates {
		if !isReady(c) {
			break
		}
		wanted := store.Range{From: c.First, To: c.Last}
		added := marks.Size(c.Block)
		if before, ok := ranges[c.Partition]; ok {
			wanted = store.Range{From: min(before.From, c.First), To: max(before.To, c.Last)}
			added = wanted.To - wanted.From - (before.To - before.From)
		}
		if added > left {
			if len(ranges) > 0 {
				break
			}
			if descending {
				return map[int]store.Range{c.Partition: {From: c.Last - left + 1, To: c.Last}}
			}
			return map[int]store.Range{c.Partition: {From: c.First, To: c.First + left - 1}}
		}
		ranges[c.Partition] = wanted
		left -= added
	}
	return ranges
}

// takeRanges removes the events of the ranges from the candidates, and returns them as candidates of their own. No range lies in the middle
// of a candidate.
func (s *search) takeRanges(ranges map[int]store.Range) (taken []*marks.Candidate) {
	for _, c := range s.finder.Candidates {
		r, ok := ranges[c.Partition]
		if !ok || r.To < c.First || r.From > c.Last {
			continue
		}
		part := *c
		part.First = max(c.First, r.From)
		part.Last = min(c.Last, r.To)
		taken = append(taken, &part)
		if r.From <= c.First {
			c.First = part.Last + 1
		} else {
			c.Last = part.First - 1
		}
	}
	s.finder.Candidates = slices.DeleteFunc(s.finder.Candidates, func(c *marks.Candidate) bool { return marks.Size(c.Block) == 0 })
	return taken
}

func (s *search) reportProgress(ctx context.Context) {
	if report, ok := ctx.Value(searchProgressKey{}).(func(searched, total int64)); ok && report != nil {
		s.done = max(s.done, s.total-s.finder.Remaining())
		report(s.done, s.total)
	}
}

type searchProgressKey struct{}

// WithSearchProgress returns a context with which a search says how far it has got. [Stream.Query], [Stream.Erase] and [Group.Replay] search
// the log in steps, unless an index helps them. Before each step they call report, with the number of events that they have searched or
// ruled out, and the number of all that come into question.
func WithSearchProgress(ctx context.Context, report func(searched, total int64)) context.Context {
	return context.WithValue(ctx, searchProgressKey{}, report)
}

// The functions of this file find out where a search must look. They may select too much, because the store checks each condition again.

// needsSearch reports whether a store may have to read many more events for a query than it returns.
func needsSearch(r *store.QueryRequest) bool {
	if slices.ContainsFunc(r.Where, func(p store.Predicate) bool { return p.Field == "id" && (p.Op == "=" || p.Op == "in") }) {
		return false
	}
	if isOneStep(r) {
		return false
	}
	return r.ByTime || slices.ContainsFunc(r.Where, func(p store.Predicate) bool {
		return p.Field != "partition" && (p.Field != "sequence" || p.Op == "in")
	})
}

// isOneStep reports whether a query names a range of one partition that is so short that a search would only add round trips.
func isOneStep(r *store.QueryRequest) bool {
	most := int64(marks.FirstStep)
	if r.ByTime || selectTimes(r.Where) != marks.AllTimes {
		most = firstBudget
	}
	sequences := selectSequences(r.Where)
	return sequences.To-sequences.From <= most &&
		slices.ContainsFunc(r.Where, func(p store.Predicate) bool { return p.Field == "partition" && p.Op == "=" })
}

// selectTimes returns the timestamps that the conditions allow.
func selectTimes(where []store.Predicate) marks.Times {
	times := marks.AllTimes
	for _, p := range where {
		if p.Field != "timestamp" {
			continue
		}
		values := make([]int64, len(p.Values))
		for i, value := range p.Values {
			t := value.(time.Time)
			if p.Op == "<" {
				t = t.Add(-time.Nanosecond)
			}
			values[i] = t.UnixMicro()
		}
		oldest, newest := selectNumbers(p.Op, values)
		times = times.Intersect(marks.Times{Oldest: oldest, Newest: newest})
	}
	return times
}

// selectNumbers returns a range with all numbers that meet a condition.
func selectNumbers(op string, values []int64) (low, high int64) {
	switch {
	case len(values) == 0:
	case op == "=" || op == "in":
		return slices.Min(values), slices.Max(values)
	case op == ">" || op == ">=":
		return values[0], math.MaxInt64
	case op == "<" || op == "<=":
		return math.MinInt64, values[0]
	}
	return math.MinInt64, math.MaxInt64
}

// selectSequences returns the sequences that the conditions allow.
func selectSequences(where []store.Predicate) store.Range {
	all := store.Range{From: 1, To: math.MaxInt64}
	for _, p := range where {
		if p.Field != "sequence" {
			continue
		}
		var values []int64
		for _, value := range p.Values {
			number, _ := value.(json.Number)
			if n, err := number.Int64(); err == nil {
				values = append(values, n)
			}
		}
		if len(values) == len(p.Values) {
			low, high := selectNumbers(p.Op, values)
			all = store.Range{From: max(all.From, low), To: min(all.To, high)}
		}
	}
	all.To = max(all.To, 0)
	return all
}

// selectBlocks returns the part of each partition that can have events of the query.
func selectBlocks(r *store.QueryRequest, partitions int) (blocks []store.Block) {
	sequences := selectSequences(r.Where)
	onPartition := slices.DeleteFunc(slices.Clone(r.Where), func(p store.Predicate) bool { return p.Field != "partition" })
	continues := r.AfterSequence > 0 && !r.ByTime
	for partition := range partitions {
		b := store.Block{Partition: partition, First: sequences.From, Last: sequences.To}
		switch {
		case !meetsAll(onPartition, &Event{Partition: partition}):
			continue
		case !continues:
		case partition == r.AfterPartition && r.Descending:
			b.Last = min(b.Last, r.AfterSequence)
		case partition == r.AfterPartition:
			b.First = max(b.First, r.AfterSequence)
		case (partition > r.AfterPartition) == r.Descending:
			continue
		}
		blocks = append(blocks, b)
	}
	return blocks
}

// A search needs more of a store than Query: time marks, and a query that reads only some ranges of the log. This file
// has the optional interface for that.

// Searcher is a [Store] that keeps time marks, and can search parts of a log. Then a query by time reads about as much as it returns, and a
// query without an index works in small steps. Other stores get each query as it is.
type Searcher interface {
	// OpenLog returns the log of a stream. It needs no closing. If it returns [ErrUnsupported], Rheo does without.
	OpenLog(ctx context.Context, stream string) (SearchLog, error)
}

// SearchLog is the log of one stream. The rules for the methods of [Store] apply.
type SearchLog interface {
	store.TimeMarks
	// StreamID returns the ID that [StreamInfo] has for the stream.
	StreamID() string
	// MeasuresCheaply reports whether MeasureMarks takes at most a few percent of the time that appending the events took. Then appends
	// make marks. Otherwise only searches and running consumers do.
	MeasuresCheaply() bool
	// HasIndexFor reports whether Query reads about as many events for the request as it returns. Then Rheo passes it no ranges.
	HasIndexFor(ctx context.Context, r store.QueryRequest) (bool, error)
	// Query is like [Store.Query]. Unless within is nil, it reads only the partitions in that map, and only that range of each.
	Query(ctx context.Context, r store.QueryRequest, within map[int]store.Range) (events []Event, more bool, err error)
}

// checkSameStream returns an error if the log is not that of the described stream.
func checkSameStream(log SearchLog, info *StreamInfo) error {
	if log.StreamID() != info.ID {
		return fmt.Errorf("%w: the stream was deleted and created again", ErrNotFound)
	}
	return nil
}

// The log is sorted by sequence, and timestamps only mostly follow it. To sort by time without reading everything, a
// search uses the time mark of each block. Say that blocks begin at 09:00, 09:05 and 09:20, and the first two fill a
// page that ends at 09:12. Then the third cannot have an event of the page, and is not read.

// readByTime returns the next page of a query that sorts by time. It reads the candidates in the order of their earliest possible event, until
// the page is full and all other candidates begin after it.
func (s *search) readByTime(ctx context.Context, r store.QueryRequest) ([]Event, bool, error) {
	f := s.finder
	defer f.Pause()
	page := timePage{limit: r.Limit, descending: r.Descending}
	isReady := func(c *marks.Candidate) bool { return f.IsNarrow(c) || page.endsBefore(c.Begin(r.Descending)) }
	isToRead := func(c *marks.Candidate) bool { return f.IsNarrow(c) && !page.endsBefore(c.Begin(r.Descending)) }
	var read []*marks.Candidate // those with events that the page may have no room for
	wasted := int64(0)          // events that the store has read and not returned
	for {
		s.dropPassed(&r)
		s.reportProgress(ctx)
		f.SortByTime(r.Descending)
		if len(f.Candidates) == 0 || page.endsBefore(f.Candidates[0].Begin(r.Descending)) {
			break
		}
		if !isReady(f.Candidates[0]) {
			if err := f.Refine(ctx, isReady); err != nil {
				return nil, false, err
			}
			continue
		}
		s.budget = max(firstBudget+int64(r.Limit), wasted)
		within := s.chooseRanges(isToRead, r.Descending)
		events, more, err := s.log.Query(ctx, page.narrowRequest(r), within)
		if f.SlowDown(err) {
			continue
		}
		if err != nil {
			return nil, false, err
		}
		taken := s.takeRanges(within)
		wasted += marks.Count(taken) - int64(len(events))
		if len(events) > 0 || page.isFull {
			read = append(read, taken...)
			page.add(events, more)
		}
	}
	if page.isFull {
		f.Candidates = append(f.Candidates, read...)
	}
	return page.events, page.isFull, nil
}

// dropPassed removes the candidates whose events all belong to earlier pages.
func (s *search) dropPassed(r *store.QueryRequest) {
	if r.AfterSequence == 0 {
		return
	}
	after := marks.Place{Timestamp: r.AfterTime.UnixMicro(), Partition: r.AfterPartition, Sequence: r.AfterSequence}
	s.finder.Candidates = slices.DeleteFunc(s.finder.Candidates, func(c *marks.Candidate) bool {
		return marks.Compare(c.End(r.Descending), after, r.Descending) <= 0
	})
}

// timePage collects the first events by time from several answers of the store.
type timePage struct {
	limit      int
	descending bool
	events     []Event // sorted
	isFull     bool    // whether an event after the last one must wait for the next page
}

func placeInTime(e *Event) marks.Place {
	return marks.Place{Timestamp: e.Timestamp.UnixMicro(), Partition: e.Partition, Sequence: e.Sequence}
}

// endsBefore reports whether the page has no room for an event at this place.
func (p *timePage) endsBefore(place marks.Place) bool {
	return p.isFull && marks.Compare(placeInTime(&p.events[len(p.events)-1]), place, p.descending) < 0
}

// narrowRequest returns a request without the times for which the page has no room.
func (p *timePage) narrowRequest(r store.QueryRequest) store.QueryRequest {
	if !p.isFull {
		return r
	}
	limit := store.Predicate{Field: "timestamp", Op: "<=", Values: []any{p.events[len(p.events)-1].Timestamp}}
	if p.descending {
		limit.Op = ">="
	}
	r.Where = append(slices.Clip(r.Where), limit)
	return r
}

// add takes the events of one answer. If the store has more, they may come right after these. So the page must end there.
func (p *timePage) add(events []Event, more bool) {
	answer := timePage{descending: p.descending, events: events, isFull: more && len(events) > 0}
	all := slices.DeleteFunc(slices.Concat(p.events, events), func(e Event) bool {
		return p.endsBefore(placeInTime(&e)) || answer.endsBefore(placeInTime(&e))
	})
	slices.SortFunc(all, func(a, b Event) int { return marks.Compare(placeInTime(&a), placeInTime(&b), p.descending) })
	all = slices.CompactFunc(all, func(a, b Event) bool { return placeInTime(&a) == placeInTime(&b) }) // ranges can overlap
	kept, isFull := cutPage(all, p.limit)
	p.events = kept
	p.isFull = p.isFull || answer.isFull || isFull
}
