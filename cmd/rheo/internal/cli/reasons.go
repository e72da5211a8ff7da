package cli

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo/dashboard/reasons"
)

// Thousands of failures usually have two or three causes. This file counts failures by their reason, and joins errors
// that differ only in an ID or a number. It uses the same package for that as the dashboard.

// reasonCount has the events that have failed for the same reason.
type reasonCount struct {
	Reason string
	Count  int
	// First and Last are the limits of the times that were added.
	First, Last time.Time
}

// reasonCounts counts events by their reason, as it is written.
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

// listSimilar returns the reasons, the most frequent first. Errors that have the same cause count as one reason.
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

// containsReason reports whether a reason contains the text. The text can be copied from the output, in which lines are joined, "…"
// stands for anything, and "-" for no reason.
func containsReason(reason, text string) bool { return reasons.Contains(cmp.Or(reason, "-"), text) }
