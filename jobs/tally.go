package jobs

import (
	"context"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
)

// Tally is a number of jobs.
type Tally struct {
	Count int
	// IsPartial is true if the count has stopped at its limit, so that there are at least Count jobs.
	IsPartial bool
}

// Tally is like [Admin.Count], but examines only the latest limit jobs of each status. Its cost therefore doesn't depend
// on the size of the table, even for a filter that needs a scan.
func (a *Admin) Tally(ctx context.Context, filter Filter, limit int) (map[Status]Tally, error) {
	tallies, err := a.tally(ctx, &filter, limit)
	return tallies, wrapError("count jobs", err)
}

func (a *Admin) tally(ctx context.Context, filter *Filter, limit int) (map[Status]Tally, error) {
	if limit < 1 {
		return nil, errkind.Invalidf("limit", "is %d, must be positive", limit)
	}
	s, err := a.selectJobs(ctx, filter, false)
	if err != nil {
		return nil, err
	}
	tallies := make(map[Status]Tally)
	if !s.needsScan() {
		counts, err := s.search.Count(ctx, limit)
		for status, n := range counts {
			tallies[Status(status)] = Tally{Count: n, IsPartial: n == limit}
		}
		return tallies, err
	}
	for _, status := range jobtable.Statuses {
		narrowed := *s
		if !narrowed.keepStatuses([]string{status}) {
			continue
		}
		tallies[Status(status)], err = narrowed.countLatest(ctx, limit)
		if err != nil {
			return nil, err
		}
	}
	return tallies, nil
}

// countLatest counts the matches among the first limit jobs that the search examines.
func (s *selection) countLatest(ctx context.Context, limit int) (tally Tally, err error) {
	for rows, err := range s.search.Pages(ctx) {
		if err != nil {
			return Tally{}, err
		}
		matching, err := s.keepMatching(ctx, rows[:min(len(rows), limit)])
		if err != nil {
			return Tally{}, err
		}
		tally.Count += len(matching)
		tally.IsPartial = limit == 0 || len(rows) > limit
		if tally.IsPartial {
			break
		}
		limit = max(limit-jobtable.ListSize, 0) // a page lacks the jobs that it has examined and left out
	}
	return tally, nil
}
