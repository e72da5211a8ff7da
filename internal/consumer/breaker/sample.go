package breaker

import "slices"

// A few healthy events may be hidden among thousands of failing ones, and one success is enough to release them all.
// Neighbours in the log tend to share their fate, because one customer appended them together, so probes sample the
// backlog evenly. The delays bring events back from all over the log (backlog.go), and of those that are queued, the
// bulkhead probes the one that is farthest from its earlier probes.

// maxSamples is how many probes are remembered before the sampling starts over.
const maxSamples = 1000

// samples holds the sequence numbers of earlier probes, in ascending order. It ignores partitions, because events that
// were appended together have similar numbers in all of them.
type samples []int64

func (s *samples) add(sequence int64) {
	if len(*s) == maxSamples {
		*s = nil
	}
	i, _ := slices.BinarySearch(*s, sequence)
	*s = slices.Insert(*s, i, sequence)
}

// measureDistance returns how far an event is from the nearest earlier probe, or from the start of the log.
func (s *samples) measureDistance(sequence int64) int64 {
	sorted := *s
	distance := sequence
	i, _ := slices.BinarySearch(sorted, sequence)
	if i > 0 {
		distance = sequence - sorted[i-1]
	}
	if i < len(sorted) {
		distance = min(distance, sorted[i]-sequence)
	}
	return distance
}
