package rheo

import (
	"context"
	"slices"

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
	log, err := s.openLog(ctx)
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
