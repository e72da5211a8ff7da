package marks

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// Positions and retention need a single event, such as the first one since Monday. FindFirst goes down to the first
// block of 256 that can have it. Then it lets the store measure sixteenths of that block, twice, until one event is
// left.

// Found is an event that [FindFirst] has found. Its sequence is 0 if there is none.
type Found struct {
	Sequence  int64
	Timestamp int64
}

// FindFirst returns the first event of each wanted block that has one of the times, or the last one. The result has an element for each
// partition of the log. It works on all partitions at once, and reads no payloads.
func FindFirst(ctx context.Context, log Log, wanted []store.Block, times Times, isLast bool) ([]Found, error) {
	f := NewFinder(log, wanted, times)
	if slices.ContainsFunc(f.Candidates, func(c *Candidate) bool { return !c.isSmall() }) {
		if err := f.readCover(ctx); err != nil {
			return nil, err
		}
	}
	found := make([]Found, len(log.Last))
	for {
		f.SortBySequence(isLast)
		f.takeFound(found)
		if len(f.Candidates) == 0 {
			return found, nil
		}
		// Later candidates of a partition seldom matter, unless they have no marks either.
		first := f.listFirstOfEach()
		err := f.Refine(ctx, func(c *Candidate) bool { return c != first[c.Partition] && (c.isExact || !c.hasMark) })
		if err != nil {
			return nil, err
		}
	}
}

// takeFound ends the search in the partitions whose first candidate is a single event.
func (f *Finder) takeFound(found []Found) {
	for partition, c := range f.listFirstOfEach() {
		if c.isExact && Size(c.whole) == 1 {
			found[partition] = Found{Sequence: c.First, Timestamp: c.Times.Oldest}
		}
	}
	f.Candidates = slices.DeleteFunc(f.Candidates, func(c *Candidate) bool { return found[c.Partition].Sequence > 0 })
}

func (f *Finder) listFirstOfEach() map[int]*Candidate {
	first := make(map[int]*Candidate)
	for _, c := range slices.Backward(f.Candidates) {
		first[c.Partition] = c
	}
	return first
}
