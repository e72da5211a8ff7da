package marks

import (
	"cmp"
	"slices"
)

// A query by time sorts by timestamp, then partition, then sequence. This file puts blocks into the same order, by the
// first place at which they can have an event. So a search can tell that a block begins after the end of its page.

// Place is where an event stands in a result that is sorted by time.
type Place struct {
	Timestamp int64
	Partition int
	Sequence  int64
}

// Compare returns a negative number if a comes first.
func Compare(a, b Place, descending bool) int {
	if descending {
		a, b = b, a
	}
	return cmp.Or(cmp.Compare(a.Timestamp, b.Timestamp), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Sequence, b.Sequence))
}

// Begin returns a place before which the candidate has no event.
func (c *Candidate) Begin(descending bool) Place {
	if descending {
		return Place{c.Times.Newest, c.Partition, c.Last}
	}
	return Place{c.Times.Oldest, c.Partition, c.First}
}

// End returns a place after which the candidate has no event.
func (c *Candidate) End(descending bool) Place { return c.Begin(!descending) }

// SortByTime sorts the candidates by their Begin.
func (f *Finder) SortByTime(descending bool) {
	slices.SortFunc(f.Candidates, func(a, b *Candidate) int { return Compare(a.Begin(descending), b.Begin(descending), descending) })
}

// SortBySequence sorts the candidates by partition and sequence.
func (f *Finder) SortBySequence(descending bool) {
	slices.SortFunc(f.Candidates, func(a, b *Candidate) int {
		return Compare(Place{0, a.Partition, a.First}, Place{0, b.Partition, b.First}, descending)
	})
}
