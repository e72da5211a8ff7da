package main

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
)

const schema = `
	CREATE TABLE IF NOT EXISTS orders (id text PRIMARY KEY, total int);
	CREATE TABLE IF NOT EXISTS invoices (order_id text PRIMARY KEY, due int)`

func placeOrder(ctx context.Context, txs rheo.Transactor[pgx.Tx], orders *rheo.Stream, order Order) error {
	return txs.Run(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, "INSERT INTO orders VALUES ($1, $2)", order.ID, order.Total)
		if err != nil {
			return err
		}
		return orders.AppendTx(ctx, txs.Tx(tx), Placed.New(order.Customer, order))
	})
}
