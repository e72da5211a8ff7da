package search

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/search/marks"
	"github.com/rheo-go/rheo/store"
)

// The log is sorted by sequence, and timestamps only mostly follow it. To sort by time without reading everything, a
// search uses the time mark of each block. Say that blocks begin at 09:00, 09:05 and 09:20, and the first two fill a
// page that ends at 09:12. Then the third cannot have an event of the page, and is not read.

// readByTime returns the next page of a query that sorts by time. It reads the candidates in the order of their earliest possible event, until
// the page is full and all other candidates begin after it.
func (s *Search[E]) readByTime(ctx context.Context, r store.QueryRequest) ([]E, bool, error) {
	f := s.finder
	defer f.Pause() // a failover may come before the next page, so no later mark may rest on these reads
	page := timePage[E]{log: &s.log, limit: r.Limit, descending: r.Descending}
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
		// The budget limits the events in the ranges. It grows with the waste, so that rare matches take few calls.
		s.budget = max(firstBudget+int64(r.Limit), wasted)
		within := s.chooseRanges(isToRead, r.Descending)
		events, more, err := s.log.Query(ctx, page.restrictRequest(r), within)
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
func (s *Search[E]) dropPassed(r *store.QueryRequest) {
	if r.AfterSequence == 0 {
		return
	}
	after := marks.Place{Timestamp: r.AfterTime.UnixMicro(), Partition: r.AfterPartition, Sequence: r.AfterSequence}
	s.finder.Candidates = slices.DeleteFunc(s.finder.Candidates, func(c *marks.Candidate) bool {
		return marks.Compare(c.End(r.Descending), after, r.Descending) <= 0
	})
}

// timePage collects the first events by time from several answers of the store.
type timePage[E any] struct {
	log        *Log[E]
	limit      int
	descending bool
	events     []E  // sorted
	isFull     bool // whether an event after the last one must wait for the next page
}

// endsBefore reports whether the page has no room for an event at this place.
func (p *timePage[E]) endsBefore(place marks.Place) bool {
	return p.isFull && marks.Compare(p.log.PlaceOf(p.events[len(p.events)-1]), place, p.descending) < 0
}

// restrictRequest returns a request without the times for which the page has no room.
func (p *timePage[E]) restrictRequest(r store.QueryRequest) store.QueryRequest {
	if !p.isFull {
		return r
	}
	last := time.UnixMicro(p.log.PlaceOf(p.events[len(p.events)-1]).Timestamp).UTC()
	limit := store.Predicate{Field: "timestamp", Op: "<=", Values: []any{last}}
	if p.descending {
		limit.Op = ">="
	}
	r.Where = append(slices.Clip(r.Where), limit)
	return r
}

// add takes the events of one answer. If the store has more, they may come right after these. So the page must end there.
func (p *timePage[E]) add(events []E, more bool) {
	answer := timePage[E]{log: p.log, descending: p.descending, events: events, isFull: more && len(events) > 0}
	all := slices.DeleteFunc(slices.Concat(p.events, events), func(e E) bool {
		return p.endsBefore(p.log.PlaceOf(e)) || answer.endsBefore(p.log.PlaceOf(e))
	})
	slices.SortFunc(all, func(a, b E) int { return marks.Compare(p.log.PlaceOf(a), p.log.PlaceOf(b), p.descending) })
	all = slices.CompactFunc(all, func(a, b E) bool { return p.log.PlaceOf(a) == p.log.PlaceOf(b) }) // ranges can overlap
	kept, isFull := p.log.CutPage(all, p.limit)
	p.events = kept
	p.isFull = p.isFull || answer.isFull || isFull
}
