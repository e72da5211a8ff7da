package marks

import (
	"context"
	"slices"
)

// MeasureEnds learns the times of the last events of all partitions, which have no marks yet. Call it after UseMarks, unless the search
// wants the latest events anyway. Otherwise it would read the end of each partition, with the payloads.
func (f *Finder) MeasureEnds(ctx context.Context) error {
	ends := slices.DeleteFunc(slices.Clone(f.Candidates), func(c *Candidate) bool { return c.hasMark })
	if len(ends) == len(f.Candidates) && f.Remaining() <= fewEvents {
		return nil
	}
	defer f.dropExcluded()
	for some := range slices.Chunk(ends, FirstStep/smallestSize) {
		err := f.measureTimes(ctx, some)
		if f.SlowDown(err) {
			return nil // the search reads the other ends in its smaller steps
		}
		if err != nil {
			return err
		}
	}
	return nil
}
