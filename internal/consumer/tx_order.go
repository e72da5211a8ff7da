package consumer

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/store"
)

// Ordinary acknowledgements are stored in the background. Suppose that one for "placed" is still in transit when the
// transaction for "cancelled" commits. If the process dies then, "placed" is redelivered after "cancelled".
//
// AckTx therefore refuses an event while an earlier one of its ordered batch is unfinished, and the event is released
// without using up an attempt (TestNoTransactionCommitsAhead). AckTx never waits, because its transaction may hold a
// lock or a connection that the earlier acknowledgement needs. Two rules keep refusals rare:
//
//   - A worker waits for the acknowledgements in transit before it starts an event, unless it has seen that the event's
//     type is handled without a transaction. A group whose handlers are all of one kind thus hardly ever waits.
//   - A batch handler or a caller of Receive may still have the earlier event itself, so waiting wouldn't help. If
//     that event is redelivered, its ordered batch is therefore cut off behind it, so that the refusal can't repeat.

// errEarly is the result of a refused AckTx. It is a release, so that the rest of a batch keeps its attempts too.
var errEarly = &OutcomeError{Kind: store.Release, Cause: fmt.Errorf(
	"%w: %w; roll back and return this error, and the event will be delivered again in its turn", errkind.ErrStaleLease, store.ErrEarlierOpen)}

const (
	// maxKnownTypes bounds the memory for handlerKinds. Workers don't wait before events of any further types.
	maxKnownTypes = 1000
	// A run that has seen this many types and no transaction expects none from the other types either.
	manyOrdinaryTypes = 16
	// maxBlockers bounds the memory for events that have blocked a transaction.
	maxBlockers = 10 * store.MaxBatch
)

// txOrder is a run's state for these rules. It is safe for concurrent use.
type txOrder struct {
	kinds    handlerKinds
	blockers blockers
	logOnce  sync.Once
}

// handlerKinds remembers which event types are acknowledged in transactions.
type handlerKinds struct {
	mu     sync.RWMutex
	usesTx map[string]bool // by type; false if a handler has succeeded, and none has called AckTx
	hasTx  bool            // some type uses a transaction
}

func (k *handlerKinds) mayUseTx(eventType string) bool {
	k.mu.RLock()
	defer k.mu.RUnlock()
	usesTx, isKnown := k.usesTx[eventType]
	switch {
	case isKnown:
		return usesTx
	case k.hasTx:
		return len(k.usesTx) < maxKnownTypes
	}
	return len(k.usesTx) < manyOrdinaryTypes
}

// note records how an event was acknowledged. A type that has used a transaction once keeps that mark.
func (k *handlerKinds) note(eventType string, usesTx bool) {
	k.mu.RLock()
	usedTx, isKnown := k.usesTx[eventType]
	isFull := len(k.usesTx) >= maxKnownTypes
	k.mu.RUnlock()
	if isKnown && (usedTx || !usesTx) || !isKnown && isFull {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.usesTx == nil {
		k.usesTx = make(map[string]bool)
	}
	k.usesTx[strings.Clone(eventType)] = k.usesTx[eventType] || usesTx // the string may be part of a large reply
	k.hasTx = k.hasTx || usesTx
}

// noteResults learns the types that succeed without a transaction. CheckTurn has already marked the others.
func (k *handlerKinds) noteResults(batch []lease.Settlement) {
	for i := range batch {
		l := batch[i].Lease
		if l.IsInBatch() && batch[i].Decision.Outcome == store.Acknowledge {
			k.note(l.Event.Type, false)
		}
	}
}

// awaitEarlier waits until the acknowledgements ahead of an event that may use a transaction are stored. It returns
// false if the store takes too long.
func (r *Consumer) awaitEarlier(ctx context.Context, l *lease.Lease) (ok bool) {
	if !l.IsInBatch() || !r.txOrder.kinds.mayUseTx(l.Event.Type) {
		return true
	}
	earlier := l.FindUnfinishedEarlier(nil)
	if earlier == nil || !earlier.IsFinishing() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, maxSettlementWait)
	defer cancel()
	r.leases.AwaitSettlement(ctx, earlier)
	return earlier.IsFinished()
}

// CheckTurn returns an error unless a transaction may acknowledge the leases now. If the transaction records them in an
// inbox, it also returns the earlier events that the inbox must already have; call RefuseEarly if it doesn't.
func CheckTurn(ctx context.Context, leases []*lease.Lease, isInbox bool) (unconfirmed []*lease.Lease, err error) {
	var together map[*lease.Lease]bool
	if len(leases) > 1 {
		together = make(map[*lease.Lease]bool, len(leases))
		for _, l := range leases {
			together[l] = true
		}
	}
	for _, l := range leases {
		l.SetEarly(false)
		RunOf(l).txOrder.kinds.note(l.Event.Type, true)
	}
	var unfinished []*lease.Lease
	for _, l := range leases {
		earlier := l.FindUnfinishedEarlier(together)
		switch {
		case earlier == nil:
		case isInbox && earlier.IsAddedToInbox():
			unconfirmed = append(unconfirmed, earlier)
		default:
			unfinished = append(unfinished, earlier)
		}
	}
	if len(unfinished) > 0 {
		return nil, RefuseEarly(ctx, leases, unfinished...)
	}
	return unconfirmed, nil
}

// RefuseEarly returns the error for a transaction that would acknowledge the leases ahead of the earlier ones.
func RefuseEarly(ctx context.Context, leases []*lease.Lease, earlier ...*lease.Lease) error {
	for _, l := range leases {
		l.SetEarly(true)
	}
	for _, l := range earlier {
		if l.IsDecided() {
			continue
		}
		r := RunOf(l)
		r.txOrder.blockers.add(l.Place())
		r.txOrder.logOnce.Do(func() {
			r.report.logger.InfoContext(ctx, "a transaction tried to acknowledge an event before an earlier one of its key or partition, "+
				"so the event is delivered again; to avoid that, acknowledge events in order, or all in one transaction")
		})
	}
	return errEarly
}

// blockers remembers the events that were still with their handler or caller when they made AckTx fail.
type blockers struct {
	mu     sync.Mutex
	places map[store.Place]bool
}

func (b *blockers) add(place store.Place) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.places == nil || len(b.places) >= maxBlockers {
		b.places = make(map[store.Place]bool)
	}
	b.places[place] = true
}

// findFirst returns the index of the batch's first blocker, or -1. The event stays a blocker, because another key's
// refusal may release it once more.
func (b *blockers) findFirst(batch []*lease.Lease) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.places) == 0 {
		return -1
	}
	return slices.IndexFunc(batch, func(l *lease.Lease) bool { return b.places[l.Place()] })
}

// cutBehindBlockers releases the events behind one that has blocked a transaction before.
func (r *Run) cutBehindBlockers(batches [][]*lease.Lease) {
	for i, batch := range batches {
		last := r.txOrder.blockers.findFirst(batch)
		if last < 0 {
			continue
		}
		batch[last].IsBeforeCut = true
		r.leases.ReleaseUnstarted(batch[last+1:])
		batches[i] = slices.Clip(batch[:last+1])
	}
}
