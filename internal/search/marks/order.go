package marks

import (
	"cmp"
	"slices"
)

// A query by time sorts events by timestamp, then partition, then sequence number. This file sorts blocks the same way,
// by the earliest position at which they could have an event, so that a search can tell when a block starts after the
// end of its page.

// Place is an event's position in a result that is sorted by time.
type Place struct {
	Timestamp int64
	Partition int
	Sequence  int64
}

// Compare returns a negative number if a sorts before b.
func Compare(a, b Place, descending bool) int {
	if descending {
		a, b = b, a
	}
	return cmp.Or(cmp.Compare(a.Timestamp, b.Timestamp), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Sequence, b.Sequence))
}

// Begin returns the earliest position, in sort order, at which the candidate could have an event.
func (c *Candidate) Begin(descending bool) Place {
	if descending {
		return Place{c.Times.Newest, c.Partition, c.Last}
	}
	return Place{c.Times.Oldest, c.Partition, c.First}
}

// End returns the latest position, in sort order, at which the candidate could have an event.
func (c *Candidate) End(descending bool) Place { return c.Begin(!descending) }

// SortByTime sorts the candidates by [Candidate.Begin].
func (f *Finder) SortByTime(descending bool) {
	slices.SortFunc(f.Candidates, func(a, b *Candidate) int { return Compare(a.Begin(descending), b.Begin(descending), descending) })
}

// SortBySequence sorts the candidates by partition and sequence.
func (f *Finder) SortBySequence(descending bool) {
	slices.SortFunc(f.Candidates, func(a, b *Candidate) int {
		return Compare(Place{0, a.Partition, a.First}, Place{0, b.Partition, b.First}, descending)
	})
}
