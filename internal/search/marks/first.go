package marks

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// Positions and retention need to find a single event, such as the first one since Monday. FindFirst descends to the
// first block of 256 events that could contain the event. It then has the store measure that block in sixteen parts,
// and the matching part in sixteen again, which leaves a single event.

// Found is an event that [FindFirst] found. Sequence is 0 if no event matched.
type Found struct {
	Sequence  int64
	Timestamp int64
}

// FindFirst returns the first event in each wanted block whose timestamp is within times, or the last such event if
// isLast is true. The result is indexed by partition. It searches all partitions together, and reads no payloads.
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
		// Refine only each partition's first candidate, since later ones rarely matter, plus any candidate whose mark
		// is missing.
		first := f.listFirstOfEach()
		err := f.Refine(ctx, func(c *Candidate) bool { return c != first[c.Partition] && (c.isExact || !c.hasMark) })
		if err != nil {
			return nil, err
		}
	}
}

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
