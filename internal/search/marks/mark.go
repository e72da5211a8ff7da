package marks

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// A search can create missing marks itself, but has to scan the events to do so. These functions create marks ahead of
// time: MarkNew after an append, and MarkAll as a consumer's background task.

// Interval is how many new events a partition needs before it is worth creating their marks ahead of time. Searches
// measure any later events themselves.
const Interval = 2 * fanOut * smallestSize

// MarkAll creates a log's missing marks, up to the last multiple of [Interval] in each partition. It calls betweenSteps
// before each step. If ctx is cancelled, the next call picks up from the marks that were already saved.
func MarkAll(ctx context.Context, log Log, betweenSteps func()) error {
	wanted := make([]store.Block, len(log.Last))
	for partition, last := range log.Last {
		wanted[partition] = store.Block{Partition: partition, Last: last - last%Interval}
	}
	f := NewFinder(log, wanted, AllTimes)
	err := f.readCover(ctx)
	for err == nil && f.saveErr == nil {
		f.Candidates = slices.DeleteFunc(f.Candidates, func(c *Candidate) bool { return c.isExact })
		if len(f.Candidates) == 0 {
			return nil
		}
		betweenSteps()
		err = f.Refine(ctx, f.IsNarrow)
	}
	if err != nil {
		return err
	}
	return f.saveErr
}

// MarkNew creates the marks for the [Interval] events that end at last, which must be a multiple of Interval. It makes
// two store calls.
func MarkNew(ctx context.Context, stored store.TimeMarks, partition int, last int64) error {
	const size = fanOut * smallestSize
	f := &Finder{log: Log{Marks: stored, First: make([]int64, partition+1)}}
	all := &Candidate{Block: store.Block{Partition: partition, First: last - Interval + 1, Last: last}, Times: AllTimes}
	var small []*Candidate
	for first := all.First; first < last; first += size {
		small = append(small, f.splitLarge(all.newPart(first, first+size-1, true))...)
	}
	if err := f.measureTimes(ctx, small); err != nil {
		return err
	}
	f.save(ctx)
	return f.saveErr
}
