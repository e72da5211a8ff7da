package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
)

// runCronJob writes an invoice for each order that was paid since its last run, and returns. An event that fails waits for the next run.
func (s *shop) runCronJob(ctx context.Context, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	handler := Decided.Handle(rheo.InTx(s.txs, writeInvoice))
	onlyPaid := rheo.FilterFor(handler)
	onlyPaid.Where = []rheo.Condition{{Field: "payload.state", Op: "=", Value: "paid"}}
	invoicing, err := s.orders.EnsureGroup(ctx, "invoicing", &rheo.GroupConfig{Filter: onlyPaid, Revision: 1})
	if err != nil {
		return err
	}
	result, err := rheo.NewConsumer(invoicing, rheo.Route(handler), nil).Drain(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "invoices: %d written, %d failed for good, %d waiting\n", result.Finished-result.DeadLetters, result.DeadLetters, result.Waiting)
	return nil
}

func writeInvoice(ctx context.Context, tx pgx.Tx, _ *rheo.Delivery, paid Decision) error {
	_, err := tx.Exec(ctx, `INSERT INTO invoices (tenant, id, cents)
		SELECT tenant, id, cents FROM orders WHERE tenant = $1 AND id = $2 ON CONFLICT DO NOTHING`, paid.Tenant, paid.ID)
	return err
}
