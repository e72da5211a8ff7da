package lease

import (
	"context"

	"github.com/rheo-go/rheo/internal/dbpool"
)

// A handler can acknowledge its event in its own transaction with rheo.AckTx. The consumer can't see whether that
// transaction commits, so the lease records what AckTx did, and the settler uses that to interpret the store's replies.
// For example, "lease lost" is normally an error, but after AckTx it means that the transaction committed.
//
// If the transaction is in a different database from the store, AckTx instead adds the event to an inbox there: a table
// of handled events that detects redeliveries.
//
// Both records only move forward, even if a handler tries several transactions. They are written under the lease's lock
// and read without it.

// txProgress records how far AckTx got in a transaction on the store's database.
type txProgress int32

const (
	txNone  txProgress = iota
	txBegun            // a commit may finish the event, even if AckTx returned an error
	txAcked            // AckTx succeeded, so a commit ends the lease
)

// inboxResult records what AckTx found in the inbox.
type inboxResult int32

const (
	inboxNone      inboxResult = iota
	inboxAdded                 // this delivery added the event, but may have rolled back
	inboxCommitted             // this delivery added the event, and its handler has succeeded
	inboxRepeated              // an earlier delivery added it, so it is finished even if the handler fails
)

// BeginAckTx notes that a transaction may acknowledge the event. It returns false if it is too late for a handler's
// result to count.
func (l *Lease) BeginAckTx() (ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.IsDecided() {
		return false
	}
	l.tx.store(max(l.tx.load(), txBegun))
	return true
}

// EndAckTx notes that the store has acknowledged the event in a transaction.
func (l *Lease) EndAckTx() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tx.store(txAcked)
}

// HasBegunTx reports whether BeginAckTx has succeeded.
func (l *Lease) HasBegunTx() bool { return l.tx.load() != txNone }

// IsAckedTx reports whether EndAckTx was called.
func (l *Lease) IsAckedTx() bool { return l.tx.load() == txAcked }

// NoteInbox records whether the event was already in the inbox. It returns false if this same delivery added it. That
// transaction may yet roll back, so the event must not count as finished (TestInboxTwiceInTransaction).
func (l *Lease) NoteInbox(wasInInbox bool) (ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.inbox.load()
	switch {
	case !wasInInbox:
		l.inbox.store(max(before, inboxAdded))
	case before == inboxAdded:
		return false
	default:
		l.inbox.store(inboxRepeated)
	}
	return true
}

// UsesInbox reports whether the handler has passed the event to an inbox.
func (l *Lease) UsesInbox() bool { return l.inbox.load() != inboxNone }

// IsRepeated reports whether an earlier delivery added the event to the inbox.
func (l *Lease) IsRepeated() bool { return l.inbox.load() == inboxRepeated }

// IsAddedToInbox reports whether a transaction has added the event to the inbox, but may not have committed.
func (l *Lease) IsAddedToInbox() bool { return l.inbox.load() == inboxAdded }

// isInInbox reports whether the inbox is known to have the event, so that a redelivery would have no effect.
func (l *Lease) isInInbox() bool { return l.inbox.load() >= inboxCommitted }

// noteSuccess records that the handler has returned nil, which implies that its transaction has committed.
func (l *Lease) noteSuccess() {
	if !l.IsAddedToInbox() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inbox.store(max(l.inbox.load(), inboxCommitted))
}

// ListOpenTxs returns the transactions that Rheo has open for the handler to which ctx belongs.
func ListOpenTxs(ctx context.Context) (txs []*dbpool.OpenTx) {
	for _, l := range FromContext(ctx) {
		tx := l.OpenTx.Load()
		if tx != nil {
			txs = append(txs, tx)
		}
	}
	return txs
}
