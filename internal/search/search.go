// Package search answers queries that cannot use an index. A single statement for such a query might scan the whole log
// and hit a statement timeout, so a search asks the store for one small range of events at a time. If the query selects
// or sorts by time, package marks tells the search which ranges it can skip.
//
// A time mark records the oldest and newest timestamp in a block of events. A candidate is a block that the search has
// neither read nor ruled out, and refining a candidate means splitting it or measuring its timestamps. A candidate is:
//
//   - narrow if marks can reveal nothing more about it, which includes blocks that cannot have a mark
//   - wanted if the query selects its whole time range
//   - ready if it can be read without further refining
//
// A search must return the same events as a single statement would, in the same order. The root package's
// stream_search_test.go checks this.
package search

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/internal/search/marks"
	"github.com/rheo-go/rheo/store"
)

// Log gives a search access to a stream. E is the event type, which this package cannot import.
type Log[E any] struct {
	Marks marks.Log
	// Query runs r on just the given range of each partition in within.
	Query   func(ctx context.Context, r store.QueryRequest, within map[int]store.Range) (events []E, more bool, err error)
	PlaceOf func(E) marks.Place
	// CutPage ends a page after limit events, or earlier if they are large.
	CutPage func(events []E, limit int) (page []E, isFull bool)
}

// Search is the state of one query in progress.
type Search[E any] struct {
	log    Log[E]
	finder *marks.Finder
	total  int64 // how many events were in the candidates at the start
	done   int64 // the highest progress reported so far
	budget int64 // how many events the next store call may scan; set by readBySequence and readByTime
}

// firstBudget is small, because marks usually lead straight to the matching events.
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

// ReadPage returns the next page. Pass the same request as to [Start], updated to continue after the last event of the
// previous page.
func (s *Search[E]) ReadPage(ctx context.Context, r store.QueryRequest) (page []E, more bool, err error) {
	if r.ByTime {
		return s.readByTime(ctx, r)
	}
	return s.readBySequence(ctx, r)
}

func (s *Search[E]) readBySequence(ctx context.Context, r store.QueryRequest) (page []E, more bool, err error) {
	f := s.finder
	defer f.Pause() // a failover before the next page could invalidate what we have read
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

// keepRangesUpTo shortens the ranges so that they end at the event last.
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

// chooseRanges returns the ranges for the next store call, taking candidates in order while they are ready and fit the
// budget. If the first candidate is too large, it takes only a part.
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

// takeRanges cuts the ranges out of the candidates, and returns the removed parts as new candidates. A range must not
// lie strictly inside a candidate, since that would split the candidate in two.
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
