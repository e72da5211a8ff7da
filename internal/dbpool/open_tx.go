package dbpool

import (
	"fmt"
	"sync/atomic"

	"github.com/rheo-go/rheo/internal/errkind"
)

// Each lease records the transaction that Rheo has open for its event. That serves two purposes. A nested transaction
// for the same event is refused, because it would commit the acknowledgement and leave the outer one unable to commit.
// And on SQLite, a write that keeps waiting for the lock can tell that its own handler is holding it.

var errNestedTx = fmt.Errorf("%w: the handler began a transaction inside its transaction; use the one that it was given", errkind.ErrInvalid)

// OpenTx is a transaction that Rheo has begun for a handler.
type OpenTx struct {
	Limiter *Limiter // identifies the pool
	Store   any      // the rheo.Store on the transaction's database, or nil if unknown
}

// TxRecord is where a lease records its event's transaction. The zero value is ready to use.
type TxRecord struct {
	open     atomic.Pointer[OpenTx]
	hasBegun atomic.Bool
}

// Load returns the open transaction, or nil if there is none.
func (r *TxRecord) Load() *OpenTx { return r.open.Load() }

// HasBegun reports whether a transaction has got a connection, even if it has ended since.
func (r *TxRecord) HasBegun() bool { return r.hasBegun.Load() }

// checkNotNested fails if one of the handler's events already has a transaction on the limiter's pool.
func (h Handler) checkNotNested(l *Limiter) error {
	for _, record := range h.TxRecords {
		tx := record.Load()
		if tx != nil && tx.Limiter == l {
			return errNestedTx
		}
	}
	return nil
}

// recordTx records an open transaction until end is called.
func (h Handler) recordTx(l *Limiter) (end func()) {
	tx := &OpenTx{Limiter: l, Store: h.Store}
	for _, record := range h.TxRecords {
		record.open.CompareAndSwap(nil, tx)
		record.hasBegun.Store(true)
	}
	return func() {
		for _, record := range h.TxRecords {
			record.open.CompareAndSwap(tx, nil)
		}
	}
}

// ExplainEndedTx adds the likely causes to the error from a handler's transaction that had already ended. No driver
// tells a commit from a rollback afterwards, so the attempt is retried like any other.
func ExplainEndedTx(err error) error {
	return fmt.Errorf("%w: the transaction ended before Rheo could commit it; unless its deadline expired, "+
		"the handler ended its own transaction, and each retry can repeat its writes; leave the commit to Rheo: %w", errkind.ErrInvalid, err)
}
