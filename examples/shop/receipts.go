package main

import (
	"context"
	"log"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
)

// The mail service allows each tenant only so many calls in a minute. A rate limit counts by key, so receipts have a stream of their own, whose key is the tenant.

func (s *shop) requestReceipt(ctx context.Context, tx pgx.Tx, cause *rheo.Delivery, order OrderName) error {
	return s.receipts.AppendTx(ctx, s.txs.Tx(tx), ReceiptDue.New(order.Tenant, order).CausedBy(cause.Event))
}

// addMailer adds the group that sends receipts. All processes together keep the quota, and a tenant that has used it up delays no other.
func (s *shop) addMailer(ctx context.Context) error {
	mailer, err := s.receipts.EnsureGroup(ctx, "mailer", &rheo.GroupConfig{Ordering: rheo.OrderingNone, RatePerKey: s.quota, Revision: 1})
	if err != nil {
		return err
	}
	send := func(ctx context.Context, d *rheo.Delivery, order OrderName) error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		return s.sendReceipt(ctx, d, order)
	}
	s.addConsumer(mailer, rheo.Route(ReceiptDue.Handle(send)), 10)
	return nil
}

// printReceipt stands for the mail service. Give a real one d.ID as its idempotency key, because an event can be delivered twice.
func printReceipt(out *log.Logger) func(context.Context, *rheo.Delivery, OrderName) error {
	return func(_ context.Context, _ *rheo.Delivery, order OrderName) error {
		out.Printf("receipt for order %s of %s", order.ID, order.Tenant)
		return nil
	}
}
