package main

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
)

func writeInvoice(ctx context.Context, tx pgx.Tx, _ *rheo.Delivery, order Order) error {
	if order.Total < 0 {
		return rheo.Reject(errors.New("the total is negative"))
	}
	_, err := tx.Exec(ctx, "INSERT INTO invoices VALUES ($1, $2) ON CONFLICT DO NOTHING", order.ID, order.Total)
	return err
}

func cancelInvoice(ctx context.Context, tx pgx.Tx, _ *rheo.Delivery, refund Refund) error {
	result, err := tx.Exec(ctx, "UPDATE invoices SET due = 0 WHERE order_id = $1", refund.OrderID)
	if err == nil && result.RowsAffected() == 0 {
		return rheo.Reject(errors.New("the order has no invoice")) // its event may be a dead letter
	}
	return err
}

func newBilling(ctx context.Context, txs rheo.Transactor[pgx.Tx], orders *rheo.Stream) (*rheo.Consumer, error) {
	handlers := []rheo.TypeHandler{
		Placed.Handle(rheo.InTx(txs, writeInvoice)),
		Refunded.Handle(rheo.InTx(txs, cancelInvoice)),
	}
	billing, err := orders.EnsureGroup(ctx, "billing", &rheo.GroupConfig{
		Ordering: rheo.OrderingKey,
		Filter:   rheo.FilterFor(handlers...),
		Revision: 1,
	})
	if err != nil {
		return nil, err
	}
	options := &rheo.ConsumerOptions{HandlerTimeout: 15 * time.Second}
	return rheo.NewConsumer(billing, rheo.Route(handlers...), options), nil
}
