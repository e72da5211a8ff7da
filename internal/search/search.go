// Package search answers a query that no index helps with. One statement for it could read a whole log, and would fail
// under a statement timeout. So a search asks the store for one small range of events after the other. If the query
// selects or sorts by time, package marks tells it which ranges it can leave out.
//
// A time mark has the oldest and the newest timestamp of a block of events. A candidate is a block that the search has
// neither read nor ruled out. To refine it is to split it or measure its times. It is narrow if marks can say no more
// about it, also if it has no mark, and wanted if the query selects all its times. It is ready if it need not be refined.
//
// A search must return what one statement would return, in the same order. search_test.go in the root checks that.
package search

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/internal/search/marks"
	"github.com/rheo-go/rheo/store"
)

// Log gives a search access to a stream. E is the type of its events, which this package cannot import.
type Log[E any] struct {
	Marks marks.Log
	// Query reads only the partitions in within, and only that range of each.
	Query   func(ctx context.Context, r store.QueryRequest, within map[int]store.Range) (events []E, more bool, err error)
	PlaceOf func(E) marks.Place
	// CutPage ends a page after limit events, or earlier if they are large.
	CutPage func(events []E, limit int) (page []E, isFull bool)
}

// Search is one query under way.
type Search[E any] struct {
	log    Log[E]
	finder *marks.Finder
	total  int64 // the number of events in the ranges that the query began with
	done   int64 // the most that reportProgress has reported
	budget int64 // how many events chooseRanges may choose; readBySequence and readByTime each have a rule for it
}

// firstBudget is small, because marks usually lead right to the wanted events.
const firstBudget = 1024

// Start begins a search for a query.
func Start[E any](ctx context.Context, r *store.QueryRequest, log Log[E]) (s *Search[E], err error) {
	times := selectTimes(r.Where)
	finder := marks.NewFinder(log.Marks, SelectBlocks(r, len(log.Marks.Last)), times)
	s = &Search[E]{log: log, finder: finder, total: finder.Remaining(), budget: finder.Step}
	if r.ByTime || times != marks.AllTimes {
		s.budget = firstBudget
		err = finder.UseMarks(ctx)
	}
	wantsOldEvents := times.Newest != marks.AllTimes.Newest || r.ByTime && !r.Descending
	if err == nil && wantsOldEvents {
		err = finder.MeasureEnds(ctx)
	}
	return s, err
}

// ReadPage returns the next page. The request is that of [Start], and names the last event of the page before.
func (s *Search[E]) ReadPage(ctx context.Context, r store.QueryRequest) (page []E, more bool, err error) {
	if r.ByTime {
		return s.readByTime(ctx, r)
	}
	return s.readBySequence(ctx, r)
}

// readBySequence returns the events of the next ranges that have any.
func (s *Search[E]) readBySequence(ctx context.Context, r store.QueryRequest) (page []E, more bool, err error) {
	f := s.finder
	defer f.Pause() // a failover may come before the next page, so no later mark may rest on these reads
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
			keepRangesUpTo(within, s.log.PlaceOf(page[len(page)-1]), r.Descending)
		}
		s.takeRanges(within)
		s.budget = min(4*s.budget, f.Step)
	}
	return page, len(f.Candidates) > 0, nil
}

// keepRangesUpTo cuts off what follows an event.
func keepRangesUpTo(ranges map[int]store.Range, last marks.Place, descending bool) {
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
func (s *Search[E]) chooseRanges(isReady func(*marks.Candidate) bool, descending bool) map[int]store.Range {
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
func (s *Search[E]) takeRanges(ranges map[int]store.Range) (taken []*marks.Candidate) {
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
