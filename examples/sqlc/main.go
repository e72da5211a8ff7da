// Sqlc stores an order and publishes its event in one transaction, with code that sqlc has generated. A consumer writes an invoice for each
// order, and acknowledges the event in the same transaction. So each order has exactly one invoice, even if the program is killed. Start
// it several times:
//
//	go run ./sqlc
//
// It uses SQLite and needs no server. docs/guides/transactions.md shows the same on PostgreSQL.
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
	"github.com/rheo-go/rheo/examples/sqlc/queries"
)

//go:generate go run github.com/sqlc-dev/sqlc/cmd/sqlc@v1.31.1 generate

// Tx is a transaction that has the generated queries as its methods.
type Tx struct {
	*sql.Tx
	*queries.Queries
}

var Placed = rheo.NewType[queries.Order]("order.placed")

func main() { demo.Main(run) }

func run(ctx context.Context, _ []string, out io.Writer) error {
	db, err := sql.Open("sqlite", demo.ShopFile)
	if err != nil {
		return err
	}
	defer db.Close()
	begin := func(ctx context.Context, options *sql.TxOptions) (Tx, error) {
		tx, err := db.BeginTx(ctx, options)
		return Tx{tx, queries.New(tx)}, err
	}
	txs := rheo.NewTransactor(db, begin, nil)
	return demo.WithShop(ctx, db, func(orders *rheo.Stream, billing *rheo.Group) error {
		if err := placeOrder(ctx, txs, orders, queries.Order{ID: rand.Text(), Total: 12}); err != nil {
			return err
		}
		handler := rheo.Route(Placed.Handle(rheo.InTx(txs, writeInvoice(out))))
		return rheo.NewConsumer(billing, handler, nil).Run(ctx)
	})
}

// placeOrder stores an order and publishes its event: both or neither.
func placeOrder(ctx context.Context, txs rheo.Transactor[Tx], orders *rheo.Stream, order queries.Order) error {
	return txs.Run(ctx, func(tx Tx) error {
		if err := tx.AddOrder(ctx, queries.AddOrderParams(order)); err != nil {
			return err
		}
		return orders.AppendTx(ctx, txs.Tx(tx), Placed.New(order.ID, order))
	})
}

// writeInvoice writes an invoice in the transaction that acknowledges the order's event.
func writeInvoice(out io.Writer) func(context.Context, Tx, *rheo.Delivery, queries.Order) error {
	return func(ctx context.Context, tx Tx, _ *rheo.Delivery, order queries.Order) error {
		fmt.Fprintf(out, "invoice for order %s: %d\n", order.ID, order.Total)
		return tx.AddInvoice(ctx, queries.AddInvoiceParams{OrderID: order.ID, Total: order.Total})
	}
}
