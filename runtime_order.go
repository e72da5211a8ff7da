package rheo

import (
	"fmt"
	"slices"
	"sync"
)

// In a group with an ordering, one fetch may lease several events of a key, and the consumer must keep their order. Say
// that it has the events 1, 2 and 3 of alice, and 2 fails. Then 1 is acknowledged, 2 is retried, and 3 is given back
// without a call of the handler. The store delivers it again after 2.

// errBlocked is why events behind a failed one are given back.
var errBlocked = fmt.Errorf("%w: an earlier event of its partition or key has failed; both will be delivered again", ErrStaleLease)

// orderedBatch has the leases of one partition or key that came with one fetch, if these events must be handled and settled in order. If an event fails, it blocks those behind it: they are given back. Leases without order have no batch, and a
// nil batch blocks nothing.
type orderedBatch struct {
	mu     sync.Mutex
	leases []*heldLease // nil when all of them are gone
	left   int          // how many are not gone
	failed int64        // the lowest sequence that failed; 0 if none did
}

func newOrderedBatch(leases []*heldLease) *orderedBatch {
	b := &orderedBatch{leases: leases, left: len(leases)}
	for i, l := range leases {
		l.batch = b
		l.index = i
	}
	return b
}

func (b *orderedBatch) failAt(sequence int64) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.failed == 0 || sequence < b.failed {
		b.failed = sequence
	}
}

// isBlocked reports whether an event before the sequence has failed.
func (b *orderedBatch) isBlocked(sequence int64) bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.failed != 0 && b.failed < sequence
}

// remainingLeases returns the leases of the batch, or nothing if all are gone.
func (b *orderedBatch) remainingLeases() []*heldLease {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.leases
}

// removeOne counts a lease that is gone, and reports whether it was the last.
func (b *orderedBatch) removeOne() (last bool) {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.left--
	last = b.left == 0
	if last {
		b.leases = nil
	}
	return last
}

// earlierLeases returns the leases before this one in its ordered batch.
func (l *heldLease) earlierLeases() []*heldLease {
	leases := l.batch.remainingLeases()
	return leases[:min(l.index, len(leases))]
}

// settlesAfter returns the field After of a [store.Settlement]: the event before this one, if the settler has been told to finish it. The
// caller of a receiver may settle in any order.
func (l *heldLease) settlesAfter() int64 {
	earlier := l.earlierLeases()
	if n := len(earlier); n > 0 && earlier[n-1].isFinishing.Load() {
		return earlier[n-1].event.Sequence
	}
	return 0
}

// commitsAfter is like settlesAfter, for a transaction. That does not wait for the settler, so it passes over the events that the settler has yet
// to store.
func (l *heldLease) commitsAfter() int64 {
	for _, earlier := range slices.Backward(l.earlierLeases()) {
		if earlier.ackedTx.Load() || earlier.isFinished.Load() {
			return earlier.event.Sequence
		}
		if !earlier.isFinishing.Load() {
			break
		}
	}
	return 0
}
