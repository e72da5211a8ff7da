// Sql stores an order and publishes its event in one transaction of database/sql. A consumer writes an invoice for each order, and acknowledges
// the event in the same transaction. So each order has exactly one invoice, even if the program is killed. Start it several times:
//
//	go run ./sql
//
// It uses SQLite and needs no server. docs/guides/transactions.md shows the same with pgx on PostgreSQL.
package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"io"

	_ "modernc.org/sqlite"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/examples/internal/demo"
)

type Order struct {
	ID    string
	Total int
}

var Placed = rheo.NewType[Order]("order.placed")

func main() { demo.Main(run) }

func run(ctx context.Context, _ []string, out io.Writer) error {
	db, err := sql.Open("sqlite", demo.ShopFile)
	if err != nil {
		return err
	}
	defer db.Close()
	txs := rheo.NewTransactor(db, db.BeginTx, nil)
	return demo.WithShop(ctx, db, func(orders *rheo.Stream, billing *rheo.Group) error {
		if err := placeOrder(ctx, txs, orders, Order{ID: rand.Text(), Total: 12}); err != nil {
			return err
		}
		handler := rheo.Route(Placed.Handle(rheo.InTx(txs, writeInvoice(out))))
		return rheo.NewConsumer(billing, handler, nil).Run(ctx)
	})
}

// placeOrder stores an order and publishes its event: both or neither.
func placeOrder(ctx context.Context, txs rheo.Transactor[*sql.Tx], orders *rheo.Stream, order Order) error {
	return txs.Run(ctx, func(tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, "INSERT INTO orders (id, total) VALUES ($1, $2)", order.ID, order.Total); err != nil {
			return err
		}
		return orders.AppendTx(ctx, txs.Tx(tx), Placed.New(order.ID, order))
	})
}

// writeInvoice writes an invoice in the transaction that acknowledges the order's event.
func writeInvoice(out io.Writer) func(context.Context, *sql.Tx, *rheo.Delivery, Order) error {
	return func(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, order Order) error {
		fmt.Fprintf(out, "invoice for order %s: %d\n", order.ID, order.Total)
		_, err := tx.ExecContext(ctx, "INSERT INTO invoices (order_id, total) VALUES ($1, $2)", order.ID, order.Total)
		return err
	}
}
