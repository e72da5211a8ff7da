package cli

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/reasons"
)

// Thousands of failures usually have only two or three causes. This file counts failures by reason, merging errors that
// differ only in an ID or a number, in the same way as the dashboard.

type reasonCount struct {
	Reason string
	Count  int
	// First and Last are the earliest and latest times that were added.
	First, Last time.Time
}

// reasonCounts counts events by their exact error text.
type reasonCounts map[string]*reasonCount

func (c reasonCounts) add(reason string, at time.Time) {
	c.merge(&reasonCount{Reason: reason, Count: 1, First: at, Last: at})
}

func (c reasonCounts) merge(r *reasonCount) {
	known, ok := c[r.Reason]
	if !ok {
		added := *r
		c[r.Reason] = &added
		return
	}
	known.Count += r.Count
	if r.First.Before(known.First) {
		known.First = r.First
	}
	if r.Last.After(known.Last) {
		known.Last = r.Last
	}
}

// listSimilar merges errors with the same cause, and returns the resulting reasons, most frequent first.
func (c reasonCounts) listSimilar() []*reasonCount {
	similar := make(reasonCounts)
	for text, reason := range reasons.Group(maps.Keys(c)) {
		merged := *c[text]
		merged.Reason = reason
		similar.merge(&merged)
	}
	return slices.SortedFunc(maps.Values(similar), func(x, y *reasonCount) int {
		return cmp.Or(cmp.Compare(y.Count, x.Count), cmp.Compare(x.Reason, y.Reason))
	})
}
