package marks

import (
	"context"
	"slices"
)

// MeasureEnds measures the timestamps in the incomplete block at the end of each partition, which has no mark yet.
// Without this, a search would read all of those events, including their payloads. Call it after UseMarks, unless the
// search wants the latest events anyway.
func (f *Finder) MeasureEnds(ctx context.Context) error {
	ends := slices.DeleteFunc(slices.Clone(f.Candidates), func(c *Candidate) bool { return c.hasMark })
	if len(ends) == len(f.Candidates) && f.Remaining() <= fewEvents {
		return nil
	}
	defer f.dropExcluded()
	for some := range slices.Chunk(ends, FirstStep/smallestSize) {
		err := f.measureTimes(ctx, some)
		if f.SlowDown(err) {
			return nil // the search will read the remaining ends itself, in smaller steps
		}
		if err != nil {
			return err
		}
	}
	return nil
}
