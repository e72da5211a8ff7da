// Ent stores an order and publishes its event in one ent transaction. A consumer writes an invoice for each order and
// acknowledges the event in the same transaction, so each order gets exactly one invoice even if the program is killed.
// Start it several times:
//
//	go run ./ent
//
// It uses SQLite and needs no server. docs/guides/transactions.md shows the same with pgx on PostgreSQL.
package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"io"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"
	_ "modernc.org/sqlite"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/examples/ent/ent"
	"github.com/rheo-go/rheo/examples/internal/demo"
)

// The sql/execquery feature gives *ent.Tx the methods through which Rheo runs its statements.
//go:generate go run entgo.io/ent/cmd/ent@v0.14.6 generate --feature sql/execquery ./ent/schema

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
	orm := ent.NewClient(ent.Driver(entsql.OpenDB(dialect.SQLite, db)))
	txs := rheo.NewTransactor(db, orm.BeginTx, nil)
	return demo.WithShop(ctx, db, func(orders *rheo.Stream, billing *rheo.Group) error {
		if err := placeOrder(ctx, txs, orders, Order{ID: rand.Text(), Total: 12}); err != nil {
			return err
		}
		handler := rheo.Route(Placed.Handle(rheo.InTx(txs, writeInvoice(out))))
		return rheo.NewConsumer(billing, handler, nil).Run(ctx)
	})
}

// placeOrder stores an order and publishes its event: both or neither.
func placeOrder(ctx context.Context, txs rheo.Transactor[*ent.Tx], orders *rheo.Stream, order Order) error {
	return txs.Run(ctx, func(tx *ent.Tx) error {
		if err := tx.Order.Create().SetID(order.ID).SetTotal(order.Total).Exec(ctx); err != nil {
			return err
		}
		return orders.AppendTx(ctx, txs.Tx(tx), Placed.New(order.ID, order))
	})
}

// writeInvoice writes an invoice in the transaction that acknowledges the order's event.
func writeInvoice(out io.Writer) func(context.Context, *ent.Tx, *rheo.Delivery, Order) error {
	return func(ctx context.Context, tx *ent.Tx, _ *rheo.Delivery, order Order) error {
		fmt.Fprintf(out, "invoice for order %s: %d\n", order.ID, order.Total)
		return tx.Invoice.Create().SetID(order.ID).SetTotal(order.Total).Exec(ctx)
	}
}
