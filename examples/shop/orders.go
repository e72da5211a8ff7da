package main

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
)

// paymentTime is how long an order waits for its payment.
const paymentTime = 30 * time.Minute

// placeOrder stores an order, publishes it, and sets its deadline: all or nothing. If the same order comes again, nothing changes. If another one
// has its name, the error is [rheo.ErrConflict].
func (s *shop) placeOrder(ctx context.Context, order Order) (placed rheo.Event, err error) {
	placed = order.label(Placed.New(order.key(), order), "placed")
	return placed, s.txs.Run(ctx, func(tx pgx.Tx) error {
		inserted, err := tx.Exec(ctx, "INSERT INTO orders (tenant, id, cents) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING", order.Tenant, order.ID, order.Cents)
		if err != nil {
			return err
		}
		err = s.orders.AppendTx(ctx, s.txs.Tx(tx), placed)
		if err != nil || inserted.RowsAffected() == 0 {
			return err
		}
		deadline := DeadlinePassed.New(order.key(), order.OrderName).CausedBy(placed)
		return s.orders.ScheduleTx(ctx, s.txs.Tx(tx), rheo.ScheduledEvent{At: time.Now().Add(paymentTime), Event: deadline})
	})
}

// publishPayment records a payment. It does not decide whether that is in time: the order of the log does.
func (s *shop) publishPayment(ctx context.Context, order OrderName) ([]rheo.Event, error) {
	return s.orders.Append(ctx, order.label(Paid.New(order.key(), order), "paid"))
}

// readState returns [pgx.ErrNoRows] if there is no such order.
func (s *shop) readState(ctx context.Context, order OrderName) (state string, err error) {
	err = s.pool.QueryRow(ctx, "SELECT state FROM orders WHERE tenant = $1 AND id = $2", order.Tenant, order.ID).Scan(&state)
	return state, err
}

// addCheckout adds the group that gets the payment and the deadline of each order, in the order of the log. The first of the two decides. So the result
// is the same if the group is hours behind, and after a replay.
func (s *shop) addCheckout(ctx context.Context) (err error) {
	handlers := []rheo.TypeHandler{
		Paid.Handle(rheo.InTx(s.txs, s.markPaid)),
		DeadlinePassed.Handle(rheo.InTx(s.txs, s.markExpired)),
	}
	s.checkout, err = s.orders.EnsureGroup(ctx, "checkout", &rheo.GroupConfig{
		Filter:      rheo.FilterFor(handlers...),
		Ordering:    rheo.OrderingKey,
		StrictOrder: true, // so that a deadline never overtakes a payment whose handler fails
		Revision:    2,
	})
	if err != nil {
		return err
	}
	s.addConsumer(s.checkout, rheo.Route(handlers...), databaseHandlers)
	return nil
}

func (s *shop) markPaid(ctx context.Context, tx pgx.Tx, d *rheo.Delivery, order OrderName) error {
	state, err := s.decideOrder(ctx, tx, d, order, `UPDATE orders SET state = CASE state WHEN 'open' THEN 'paid' ELSE 'needs refund' END
		WHERE tenant = $1 AND id = $2 AND state IN ('open', 'expired') RETURNING state`)
	if err != nil || state != "paid" {
		return err
	}
	done := StepDone.New(order.key(), Step{OrderName: order, Name: stepPaid})
	if err := s.orders.AppendTx(ctx, s.txs.Tx(tx), done.CausedBy(d.Event)); err != nil {
		return err
	}
	return s.requestReceipt(ctx, tx, d, order)
}

func (s *shop) markExpired(ctx context.Context, tx pgx.Tx, d *rheo.Delivery, order OrderName) error {
	_, err := s.decideOrder(ctx, tx, d, order, "UPDATE orders SET state = 'expired' WHERE tenant = $1 AND id = $2 AND state = 'open' RETURNING state")
	return err
}

// decideOrder runs an update, and publishes the new state. If the update changes nothing, the state is empty.
func (s *shop) decideOrder(ctx context.Context, tx pgx.Tx, cause *rheo.Delivery, order OrderName, update string) (state string, err error) {
	err = tx.QueryRow(ctx, update, order.Tenant, order.ID).Scan(&state)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	decided := Decided.New(order.key(), Decision{OrderName: order, State: state})
	return state, s.orders.AppendTx(ctx, s.txs.Tx(tx), decided.CausedBy(cause.Event))
}
