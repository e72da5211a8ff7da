package storekit

import "github.com/rheo-go/rheo"

// ContinueDeadLetters returns the sequence after which a page of dead letters continues in a partition. After is the last dead letter of the
// page before, or nil. If earlier pages have all dead letters of the partition, ok is false.
func ContinueDeadLetters(after *rheo.DeadLetter, partition int) (sequence int64, ok bool) {
	switch {
	case after == nil || partition > after.Partition:
		return 0, true
	case partition == after.Partition:
		return after.Sequence, true
	}
	return 0, false
}
