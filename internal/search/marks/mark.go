package marks

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// A search can make the marks that it misses, but must read the events for that. These functions make them ahead of
// time: MarkNew after an append, and MarkAll in the background of a consumer.

// Interval is the number of events in a partition after which it is worth to make their marks. A search measures the rest itself.
const Interval = 2 * fanOut * smallestSize

// MarkAll makes the missing marks of a log, up to the last multiple of [Interval] in each partition. It calls
// betweenSteps before each step. If ctx ends, the next call continues.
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

// MarkNew makes the marks of the [Interval] events that end with last, a multiple of it. It takes two calls to the store.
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
