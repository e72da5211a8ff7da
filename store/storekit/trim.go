package storekit

import "github.com/rheo-go/rheo/store"

// Retention removes a limited number of events per call, to keep transactions short. The first partitions use up the
// limit first.

// PlanTrim returns the sequence number through which to trim each partition and the total number of events to
// remove, given each partition's first and last sequence numbers. Anything beyond the request's limit is left for
// the next trim.
func PlanTrim(r store.TrimRequest, first, last []int64) (through []int64, count int64) {
	through = make([]int64, len(first))
	for p := range first {
		through[p] = first[p] - 1
		if p < len(r.Through) {
			n := max(0, min(r.Through[p], last[p])-through[p])
			n = min(n, r.Limit-count)
			through[p] += n
			count += n
		}
	}
	return through, count
}
