package lease

import (
	"fmt"
	"math"
	"sync"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/store"
)

// In an ordered group, one fetch may lease several events with the same key, and the consumer must keep them in order.
// Suppose that it has events 1, 2 and 3, and 2 fails. Then 1 is acknowledged, 2 is retried, and 3 is released
// unhandled, to be redelivered after 2.
//
// The order must survive even if the settlement of 1 is lost, so a settlement can name the event that must be finished
// before it; see settlesAfter.
//
// Code that learns that an event will be redelivered must call BlockLater before submitting a settlement, unless it
// releases all leases (TestOrderUnderFailures).

// ErrBlocked is the reason for releasing the events behind a failed one.
var ErrBlocked = fmt.Errorf("%w: an earlier event of its partition or key has failed; both will be delivered again", errkind.ErrStaleLease)

// Batch links leases from one fetch that must be handled and settled in order, because they share a partition or key.
// When an event fails, the events behind it are blocked and released. Unordered leases have a nil Batch, which blocks
// nothing.
type Batch struct {
	mu          sync.Mutex // lock order: Lease.mu before Batch.mu
	leases      []*Lease   // nil once all have been removed
	left        int        // not yet removed
	firstFailed int64      // lowest failed sequence, or noFailure
}

// batchLink is set by NewBatch, before the lease is shared with other goroutines.
type batchLink struct {
	batch *Batch // nil if unordered
	index int    // position in batch
}

// noFailure is higher than any sequence, so it blocks nothing.
const noFailure = math.MaxInt64

// NewBatch links the leases, which must be sorted by sequence.
func NewBatch(leases []*Lease) *Batch {
	b := &Batch{leases: leases, left: len(leases), firstFailed: noFailure}
	for i, l := range leases {
		l.batch = b
		l.index = i
	}
	return b
}

func (b *Batch) failAt(sequence int64) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.firstFailed = min(b.firstFailed, sequence)
}

func (b *Batch) isBlocked(sequence int64) bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.firstFailed < sequence
}

// RemainingLeases returns the batch's leases, including removed ones so that Lease.index stays valid. It returns nil
// once all have been removed.
func (b *Batch) RemainingLeases() []*Lease {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.leases
}

func (b *Batch) removeOne() (last bool) {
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

// IsInBatch reports whether the event shares its order with others from its fetch.
func (l *Lease) IsInBatch() bool { return l.batch != nil }

// BlockLater blocks the events behind this one in its ordered batch.
func (l *Lease) BlockLater() { l.batch.failAt(l.Event.Sequence) }

// IsBlocked reports whether an earlier event in the ordered batch has failed.
func (l *Lease) IsBlocked() bool { return l.batch.isBlocked(l.Event.Sequence) }

func (l *Lease) earlierLeases() []*Lease {
	leases := l.batch.RemainingLeases()
	return leases[:min(l.index, len(leases))] // leases may be nil
}

// ListLater returns the leases behind this one in its ordered batch.
func (l *Lease) ListLater() []*Lease {
	leases := l.batch.RemainingLeases()
	return leases[min(l.index+1, len(leases)):]
}

// settlesAfter returns [store.Settlement].After: the previous event's sequence, if its acknowledgement or rejection has
// been submitted. Otherwise it returns 0, because callers of Receive may settle events in any order.
func (l *Lease) settlesAfter() int64 {
	earlier := l.earlierLeases()
	if n := len(earlier); n > 0 && earlier[n-1].wasToFinish() {
		return earlier[n-1].Event.Sequence
	}
	return 0
}

// ReleaseBehind returns releases for the events ordered behind l, which will be redelivered. It takes them away even if
// they have started, because a caller of Receive already has the whole batch.
func ReleaseBehind(l *Lease) (batch []Settlement) {
	l.BlockLater()
	for _, behind := range l.ListLater() {
		if behind.TakeAway(ErrBlocked) {
			batch = append(batch, Settlement{Lease: behind, Decision: Decision{Outcome: store.Release}})
		}
	}
	return batch
}
