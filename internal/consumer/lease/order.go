package lease

import (
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/store"
)

// In a group with an ordering, one fetch may lease several events of a key, and the consumer must keep their order. Say
// that it has the events 1, 2 and 3 of alice, and 2 fails. Then 1 is acknowledged, 2 is retried, and 3 is given back
// without a call of the handler. The store delivers it again after 2.
//
// The store must keep that order, too, even if it loses the settlement of 1. So a settlement can name the event that
// must be finished before it: see settlesAfter.
//
// Code that learns that an event comes again must call BlockLater before it submits a settlement, unless it gives back all leases.
// TestOrderUnderFailures checks the order.

// ErrBlocked is why events behind a failed one are given back.
var ErrBlocked = fmt.Errorf("%w: an earlier event of its partition or key has failed; both will be delivered again", errkind.ErrStaleLease)

// Batch has the leases of one partition or key that came with one fetch, if these events must be handled and settled in order.
// If an event fails, it blocks those behind it: they are given back. Leases without order have no batch, and a nil batch blocks nothing.
type Batch struct {
	mu          sync.Mutex // a goroutine may take it while it holds the lock of a lease, but not the other way round
	leases      []*Lease   // nil when all of them are gone
	left        int        // how many are not gone (settled, lost or left to expire)
	firstFailed int64      // the lowest sequence that has failed, or noFailure
}

// batchLink is the part of a Lease that NewBatch sets, before other goroutines get the lease.
type batchLink struct {
	batch *Batch // nil if order does not matter
	index int    // of the lease in its batch
}

// noFailure is above every sequence, so it blocks none.
const noFailure = math.MaxInt64

// NewBatch links the leases, which are in the order of their sequences.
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

// isBlocked reports whether an event before the sequence has failed.
func (b *Batch) isBlocked(sequence int64) bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.firstFailed < sequence
}

// RemainingLeases returns all leases of the batch, even removed ones, so Lease.index stays valid. It returns
// nothing once all are gone.
func (b *Batch) RemainingLeases() []*Lease {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.leases
}

// removeOne counts a lease that is gone, and reports whether it was the last.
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

// BlockLater blocks the events behind this one, if order matters.
func (l *Lease) BlockLater() { l.batch.failAt(l.Event.Sequence) }

// IsBlocked reports whether order matters and an event before this one has failed.
func (l *Lease) IsBlocked() bool { return l.batch.isBlocked(l.Event.Sequence) }

// earlierLeases returns the leases before this one in its ordered batch.
func (l *Lease) earlierLeases() []*Lease {
	leases := l.batch.RemainingLeases()
	return leases[:min(l.index, len(leases))] // leases is nil without a batch, and when all are gone
}

// ListLater returns the leases behind this one in its ordered batch.
func (l *Lease) ListLater() []*Lease {
	leases := l.batch.RemainingLeases()
	return leases[min(l.index+1, len(leases)):]
}

// settlesAfter returns the field After of a [store.Settlement]: the event before this one, if the settler has got its acknowledgement or
// rejection, stored or not (wasToFinish). Otherwise it returns 0, which names no event: a user who pulls events with Receive may settle them in any order.
func (l *Lease) settlesAfter() int64 {
	earlier := l.earlierLeases()
	if n := len(earlier); n > 0 && earlier[n-1].wasToFinish() {
		return earlier[n-1].Event.Sequence
	}
	return 0
}

// CommitsAfter is like settlesAfter, for an acknowledgement in the user's transaction. A transaction does not wait for the settler, so
// CommitsAfter passes over the events that the settler has yet to store.
func (l *Lease) CommitsAfter() int64 {
	for _, earlier := range slices.Backward(l.earlierLeases()) {
		switch {
		case earlier.IsAckedTx(), earlier.IsFinished(): // acknowledged in a transaction, or confirmed by the store
			return earlier.Event.Sequence
		case earlier.wasToFinish(): // it is on its way to the store, so look at the one before
		default:
			return 0
		}
	}
	return 0
}

// ReleaseBehind returns releases for the events behind one that comes again, if order matters. A caller of Receive has the whole batch already, so
// they are taken away from it.
func ReleaseBehind(l *Lease) (batch []Settlement) {
	l.BlockLater()
	for _, behind := range l.ListLater() {
		if behind.TakeAway(ErrBlocked) {
			batch = append(batch, Settlement{Lease: behind, Decision: Decision{Outcome: store.Release}})
		}
	}
	return batch
}
