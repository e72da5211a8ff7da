package rheo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// If a handler crashes after its database write but before the acknowledgement, the event is redelivered. AckTx closes
// that gap by making the acknowledgement part of the handler's own transaction.
//
// If the store is in the same database, AckTx settles the lease in the transaction. Otherwise the transaction records
// the event in an inbox table, where a redelivery will find it. See docs/design/transactions.md.

// AckTx acknowledges events inside your transaction, so that a handler's writes take effect exactly once. If the
// transaction commits, your changes are stored and the events are finished. If it rolls back, neither happens and
// the events are redelivered.
//
// On a SQL store, prefer [InTx] or [Transactor].Run, which call AckTx for you and also keep handlers from taking every
// connection in the pool. If you manage the transaction yourself, call AckTx in your handler as the last step of the
// transaction:
//
//	return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
//		if _, err := tx.Exec(ctx, "INSERT INTO invoices ..."); err != nil {
//			return err
//		}
//		return rheo.AckTx(ctx, pgstore.PgxTx(tx), d)
//	})
//
// Once the transaction has committed, the handler's return value is ignored. If the transaction fails, return its
// error so that the event is retried promptly. If you return nil instead, the event is redelivered only when its
// lease expires, after about 15s.
//
// AckTx can return these errors:
//   - [ErrStaleLease]: one of the events was taken over by another consumer or was given up, or an earlier event of
//     its key or ordered partition is not finished yet. Roll back and return the error. On PostgreSQL, the lease can also
//     be lost after AckTx returns, in which case the commit fails.
//   - [ErrInvalid]: a delivery did not come from a consumer or receiver, or the deliveries belong to different
//     groups.
//   - [ErrUnsupported]: the store does not support transactions, or tx belongs to a different kind of database. Use
//     package inbox instead.
func AckTx(ctx context.Context, tx Tx, deliveries ...*Delivery) error {
	if len(deliveries) == 0 {
		return nil
	}
	if err := ackTx(ctx, tx, deliveries); err != nil {
		return fmt.Errorf("rheo: acknowledge in a transaction: %w", err)
	}
	return nil
}

func ackTx(ctx context.Context, tx Tx, deliveries []*Delivery) error {
	if len(deliveries) > store.MaxBatch {
		return invalidf("batch", "has %d events, the limit is %d", len(deliveries), store.MaxBatch)
	}
	leases := make([]*lease.Lease, len(deliveries))
	for i, d := range deliveries {
		if d == nil || d.held == nil {
			return invalidf("delivery", "%d of %d has no lease; pass a delivery that came from your handler or Receive", i+1, len(deliveries))
		}
		if !isSameGroup(groupOf(consumer.RunOf(d.held)), groupOf(consumer.RunOf(deliveries[0].held))) {
			return invalidf("deliveries", "belong to several groups; call AckTx for each group")
		}
		// Check this here, because an inbox transaction never contacts the store.
		if err := d.held.GivenUpError(); err != nil {
			return err
		}
		leases[i] = d.held
	}
	inbox, isInbox := tx.(inboxTx)
	earlier, err := consumer.CheckTurn(ctx, leases, isInbox)
	if err != nil {
		return err
	}
	if isInbox {
		return noteInInbox(ctx, inbox, leases, earlier)
	}
	g := groupOf(consumer.RunOf(deliveries[0].held))
	bound, err := g.stream.client.bindTx(ctx, tx)
	if err != nil {
		return err
	}
	settlements := make([]store.Settlement, len(leases))
	for i, l := range leases {
		if !l.BeginAckTx() {
			return errNoLease
		}
		settlements[i] = store.Settlement{Lease: l.Token, Outcome: store.Acknowledge, After: l.CommitsAfter()}
	}
	errs, err := bound.Settle(ctx, store.SettleRequest{Stream: g.stream.name, Group: g.name, Settlements: settlements})
	if err != nil {
		return err
	}
	if err := consumer.JoinReasons(errs); err != nil {
		return err
	}
	for _, d := range deliveries {
		d.held.EndAckTx()
	}
	return nil
}

// inboxTx is a transaction on a database other than the store's; see package inbox. The transaction only records the
// events, and the consumer acknowledges them after the commit. If the process dies in between, the events are
// redelivered, and the records keep them from taking effect twice.
type inboxTx interface {
	// NoteEvents records events in the transaction, and reports which of them had already been recorded.
	NoteEvents(ctx context.Context, stream, group string, events []observe.Event) (isRepeated []bool, err error)
}

var errTwice = errors.New("the event was recorded twice in one handler call; roll back, and call AckTx once for each event")

// noteInInbox records the events in the inbox. If any of them was handled before, it returns an error so that the whole
// transaction rolls back. The duplicate is then acknowledged, and the rest of its batch is redelivered immediately.
//
// The earlier events have been recorded by transactions whose outcome is unknown. Recording them again finds out, without
// another round trip.
func noteInInbox(ctx context.Context, tx inboxTx, leases, earlier []*lease.Lease) error {
	var events []observe.Event
	for _, l := range slices.Concat(earlier, leases) {
		events = append(events, l.Event)
	}
	g := groupOf(consumer.RunOf(leases[0]))
	isRepeated, err := tx.NoteEvents(ctx, g.stream.name, g.name, events)
	if err != nil {
		return err
	}
	for i, l := range earlier {
		if !isRepeated[i] {
			return consumer.RefuseEarly(ctx, leases, l)
		}
	}
	isRepeated = isRepeated[len(earlier):]
	for i, l := range leases {
		switch {
		case !l.NoteInbox(isRepeated[i]):
			err = errTwice
		case isRepeated[i]:
			consumer.RunOf(l).LogRepeat(ctx, l)
			err = cmp.Or(err, error(&consumer.OutcomeError{Kind: store.Release, Cause: consumer.ErrRepeated}))
		}
	}
	return err
}
