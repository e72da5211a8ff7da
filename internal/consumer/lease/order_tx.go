package lease

import (
	"context"
	"slices"
)

// A transaction that acknowledges an event must not commit ahead of the earlier events of its ordered batch, because a
// crash would redeliver those after it. This file finds the earlier event that stands in the way, and tx_order.go in
// package consumer decides what to do about it.

// FindUnfinishedEarlier returns the nearest earlier event of the ordered batch that is not known to be finished, or nil.
// The search ends at an event for which AckTx has succeeded, or is being called (together), because the same rule has
// applied to that event.
func (l *Lease) FindUnfinishedEarlier(together map[*Lease]bool) *Lease {
	for _, earlier := range slices.Backward(l.earlierLeases()) {
		if together[earlier] || earlier.IsAckedTx() || earlier.isInInbox() {
			return nil
		}
		if !earlier.IsFinished() {
			return earlier
		}
	}
	return nil
}

// CommitsAfter is like settlesAfter, but for an acknowledgement in the user's transaction. It lets the store check that
// the previous transaction has committed. It skips events whose settlements aren't stored yet, which are harmless if an
// inbox has recorded them, and otherwise make AckTx fail before it reaches the store.
func (l *Lease) CommitsAfter() int64 {
	for _, earlier := range slices.Backward(l.earlierLeases()) {
		switch {
		case earlier.IsAckedTx(), earlier.IsFinished():
			return earlier.Event.Sequence
		case earlier.wasToFinish(): // not stored yet, so try the event before it
		default:
			return 0
		}
	}
	return 0
}

// IsFinishing reports whether the lease's acknowledgement or rejection is on its way to the store.
func (l *Lease) IsFinishing() bool { return l.state.load() == finishing }

// AwaitSettlement makes the settler send the lease's settlement without lingering, and waits until the store has
// answered or ctx is cancelled.
func (m *Manager) AwaitSettlement(ctx context.Context, l *Lease) {
	l.isAwaited.Store(true)
	m.CheckDelay()
	<-l.NewContext(ctx).Done()
}

// SetEarly records whether the latest call of AckTx was refused because an earlier event was unfinished.
func (l *Lease) SetEarly(isEarly bool) { l.isEarly.Store(isEarly) }

// IsEarly returns the value set by SetEarly.
func (l *Lease) IsEarly() bool { return l.isEarly.Load() }
