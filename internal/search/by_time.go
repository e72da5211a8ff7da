package search

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/search/marks"
	"github.com/rheo-go/rheo/store"
)

// The log is ordered by sequence number, and timestamps only roughly follow that order. To sort by time without reading
// everything, a search uses each block's time mark. Suppose that three blocks start at 09:00, 09:05 and 09:20, and that
// the first two fill a page that ends at 09:12. The third block cannot contribute to that page, so it is not read.

// readByTime reads the candidate blocks in order of their earliest possible event, until the page is full and every
// remaining candidate starts after the page's end.
func (s *Search[E]) readByTime(ctx context.Context, r store.QueryRequest) ([]E, bool, error) {
	f := s.finder
	defer f.Pause() // a failover before the next page could invalidate what we have read
	page := timePage[E]{log: &s.log, limit: r.Limit, descending: r.Descending}
	isReady := func(c *marks.Candidate) bool { return f.IsNarrow(c) || page.endsBefore(c.Begin(r.Descending)) }
	isToRead := func(c *marks.Candidate) bool { return f.IsNarrow(c) && !page.endsBefore(c.Begin(r.Descending)) }
	var read []*marks.Candidate // candidates that we have read, but whose events may not all fit into the page
	wasted := int64(0)          // how many events the store scanned without returning them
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
		// The budget limits how many events one call scans. It grows with the number scanned in vain, so that a query
		// with few matches needs few calls.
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

// timePage merges the results of several store calls into one page that is sorted by time.
type timePage[E any] struct {
	log        *Log[E]
	limit      int
	descending bool
	events     []E  // sorted
	isFull     bool // further events must wait for the next page
}

func (p *timePage[E]) endsBefore(place marks.Place) bool {
	return p.isFull && marks.Compare(p.log.PlaceOf(p.events[len(p.events)-1]), place, p.descending) < 0
}

// restrictRequest excludes the timestamps beyond the end of a full page.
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

// add merges the result of one store call into the page. If that result was truncated (more is true), the page must end
// no later than the result does, because the omitted events could come right after it.
func (p *timePage[E]) add(events []E, more bool) {
	answer := timePage[E]{log: p.log, descending: p.descending, events: events, isFull: more && len(events) > 0}
	all := slices.DeleteFunc(slices.Concat(p.events, events), func(e E) bool {
		return p.endsBefore(p.log.PlaceOf(e)) || answer.endsBefore(p.log.PlaceOf(e))
	})
	slices.SortFunc(all, func(a, b E) int { return marks.Compare(p.log.PlaceOf(a), p.log.PlaceOf(b), p.descending) })
	// Ranges can overlap, so an event may have been read twice.
	all = slices.CompactFunc(all, func(a, b E) bool { return p.log.PlaceOf(a) == p.log.PlaceOf(b) })
	kept, isFull := p.log.CutPage(all, p.limit)
	p.events = kept
	p.isFull = p.isFull || answer.isFull || isFull
}
