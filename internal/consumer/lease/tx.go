package lease

import "github.com/rheo-go/rheo/internal/dbpool"

// A handler can acknowledge its event in its own database transaction, with rheo.AckTx. The consumer does not see whether that transaction commits,
// so this file only notes on the lease what AckTx has done. The settler, which sends outcomes to the store, needs these notes. For example, "lease
// lost" is normally an error, but after AckTx it means that the transaction has committed.
//
// If the transaction is in another database than the store, AckTx adds the event to an inbox there: a table of handled events, by which it detects a
// second delivery.
//
// Both notes only move forward, even if a handler tries several transactions. They change under the lock of the lease, and are read without it.

// txProgress says how far AckTx has come in a transaction of the store. It only moves forward.
type txProgress int32

const (
	txNone  txProgress = iota
	txBegun            // if the transaction commits, the event may be finished, even if AckTx has returned an error
	txAcked            // AckTx has succeeded; if the transaction commits, the store no longer knows the lease
)

// inboxResult says what AckTx has found in an inbox, which is a table in another database than the store.
type inboxResult int32

const (
	inboxNone     inboxResult = iota
	inboxAdded                // it has added the event; the transaction may have rolled back
	inboxRepeated             // an earlier delivery has added the event, so it is finished even if the handler returns an error
)

// BeginAckTx notes that a transaction may acknowledge the event. It returns false if it is too late for a handler's result to count.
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

// hasBegunTx reports whether a transaction may have finished the event.
func (l *Lease) hasBegunTx() bool { return l.tx.load() != txNone }

// IsAckedTx reports whether EndAckTx was called.
func (l *Lease) IsAckedTx() bool { return l.tx.load() == txAcked }

// NoteInbox takes whether an inbox has had the event already. It returns false if this same delivery has put it there, perhaps in a
// transaction that is about to roll back. That is no repeat, and must not finish the event (TestInboxTwiceInTransaction).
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

// IsRepeated reports whether an inbox has the event from an earlier delivery.
func (l *Lease) IsRepeated() bool { return l.inbox.load() == inboxRepeated }

// IsInInbox reports whether this delivery has recorded the event in an inbox, in a transaction that may still be open.
func (l *Lease) IsInInbox() bool { return l.inbox.load() == inboxAdded }

// SetOpenTx records the transaction that Rheo has begun for the handler, or nil when it has ended.
func (l *Lease) SetOpenTx(tx *dbpool.OpenTx) { l.openTx.Store(tx) }

// OpenTx returns what SetOpenTx has recorded.
func (l *Lease) OpenTx() *dbpool.OpenTx { return l.openTx.Load() }

// NoteMistake records that the handler has misused its transaction in such a way that a retry could repeat its effect.
func (l *Lease) NoteMistake(err error) { l.mistake.Store(&err) }

// Mistake returns what NoteMistake has recorded, or nil.
func (l *Lease) Mistake() error {
	if l.mistake.Load() == nil {
		return nil
	}
	return *l.mistake.Load()
}
