package storeparts

import "github.com/rheo-go/rheo"

// ContinueDeadLetters returns the sequence number after which a page of dead letters resumes in a partition, given
// the last dead letter of the previous page or nil. If earlier pages already covered the whole partition, ok is
// false.
func ContinueDeadLetters(after *rheo.DeadLetter, partition int) (sequence int64, ok bool) {
	switch {
	case after == nil || partition > after.Partition:
		return 0, true
	case partition == after.Partition:
		return after.Sequence, true
	}
	return 0, false
}
