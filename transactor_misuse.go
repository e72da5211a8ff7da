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
// transaction that Rheo begins for a handler therefore runs inside guardTx, which records such a mistake on the leases.
// The consumer then doesn't retry the event, whatever error the handler returns.
//
// database/sql can't tell us afterwards whether a transaction was committed or rolled back, so both count as a mistake.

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
		if d != nil && d.held != nil { // AckTx will return an error for a delivery without a lease
			leases = append(leases, d.held)
		}
	}
	if err := findMistake(leases); err != nil { // the handler is starting another transaction after a mistake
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
				l.BeginAckTx() // makes the consumer check whether the acknowledgement was committed
			case !l.IsInInbox():
				l.NoteMistake(errMayHaveCommitted)
			}
		}
	})
	mistake := findMistake(leases)
	switch {
	case err == nil:
		return nil
	case mistake != nil: // don't wrap err, because it could trigger a retry by Rheo or by MongoDB's driver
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

// listOpenTxs returns the open transactions of the handler that owns ctx, with one entry per event in a transaction.
func listOpenTxs(ctx context.Context) (txs []*dbpool.OpenTx) {
	for _, l := range lease.FromContext(ctx) {
		tx := l.OpenTx()
		if tx != nil {
			txs = append(txs, tx)
		}
	}
	return txs
}

// notePublishedOutside is called after publishing an event with a generated ID, which a retry would duplicate. It
// records a mistake if the calling handler has an open transaction. For a batch, all events must be in a transaction,
// because otherwise the call may have come from a goroutine that is handling the rest.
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
