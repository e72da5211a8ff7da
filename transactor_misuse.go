package rheo

import (
	"context"
	"errors"
	"fmt"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/dbpool"
)

// A retry is safe only if the failed attempt left nothing behind. A handler breaks that rule if it commits its own
// transaction, which stores its writes without the acknowledgement, or if it publishes outside the transaction. Every
// transaction that Rheo begins for a handler therefore runs inside guardTx, which notes such a mistake on the leases.
// The consumer does not retry an event with that note, whatever error the handler goes on to return.
//
// database/sql does not tell a commit from a rollback afterwards, so both count as the same mistake.

var (
	errEndedTx = fmt.Errorf("%w: the handler ended its own transaction; only Rheo may commit or roll back, so return nil or an error instead",
		ErrInvalid)
	errMayHaveCommitted = fmt.Errorf("%w. The event is not retried, because the handler's writes may have been committed; check them before "+
		"you redeliver it", errEndedTx)
	errPublishedOutside = fmt.Errorf("%w: the handler published an event outside its transaction; use AppendTx or ScheduleTx, or give the "+
		"event an ID. The handler's event is not retried, because that would publish a duplicate", ErrInvalid)
	errNestedTx = fmt.Errorf("%w: the handler began a transaction inside its transaction; use the one that it was given", ErrInvalid)
)

// guardTx implements [dbpool.Handler].Guard.
func guardTx(deliveries []*Delivery, tx *dbpool.OpenTx, run dbpool.GuardedFunc) error {
	var leases []*lease.Lease
	for _, d := range deliveries {
		if d != nil && d.held != nil { // AckTx reports the others
			leases = append(leases, d.held)
		}
	}
	if err := findMistake(leases); err != nil { // the handler is retrying by itself
		return Reject(err)
	}
	for _, l := range leases {
		if l.OpenTx() != nil {
			return errNestedTx
		}
	}
	setOpenTx(leases, tx)
	defer setOpenTx(leases, nil)

	hasEnded := false
	err := run(func(isAcked bool) {
		hasEnded = true
		for _, l := range leases {
			switch {
			case isAcked:
				l.BeginAckTx() // makes the settlement check whether that acknowledgement has committed
			case !l.IsInInbox():
				l.NoteMistake(errMayHaveCommitted)
			}
		}
	})
	mistake := findMistake(leases)
	switch {
	case err == nil:
		return nil
	case mistake != nil: // err is not wrapped, because it may ask for a retry, from Rheo or from MongoDB's driver
		return Reject(fmt.Errorf("%w: %s", mistake, err.Error()))
	case hasEnded:
		return fmt.Errorf("%w: %w", errEndedTx, err)
	}
	return err
}

func setOpenTx(leases []*lease.Lease, tx *dbpool.OpenTx) {
	for _, l := range leases {
		l.SetOpenTx(tx)
	}
}

func findMistake(leases []*lease.Lease) error {
	for _, l := range leases {
		if err := l.Mistake(); err != nil {
			return err
		}
	}
	return nil
}

// listOpenTxs returns the transactions that are open for the handler to which ctx belongs, once for each event.
func listOpenTxs(ctx context.Context) (txs []*dbpool.OpenTx) {
	for _, l := range lease.FromContext(ctx) {
		tx := l.OpenTx()
		if tx != nil {
			txs = append(txs, tx)
		}
	}
	return txs
}

// notePublishedOutside follows a call that published an event with a random ID, which a retry would duplicate. If only
// some events of a batch are in a transaction, the call may have come from a goroutine that is handling the others.
func notePublishedOutside(ctx context.Context, err error) {
	if err != nil && !errors.Is(err, ErrAmbiguous) {
		return
	}
	leases := lease.FromContext(ctx)
	if len(listOpenTxs(ctx)) < len(leases) {
		return
	}
	for _, l := range leases {
		l.NoteMistake(errPublishedOutside)
	}
}

// checkWriteLock refuses a second transaction on SQLite, which would wait for the lock that its own caller holds.
func (t *sqlTransactor[X]) checkWriteLock(ctx context.Context) error {
	for _, tx := range listOpenTxs(ctx) {
		if tx.Pool == t.pool && dbpool.TakesTurns(t.pool) {
			return errNestedTx
		}
	}
	return nil
}
