package sqlitestore_test

import (
	"context"
	"database/sql"
	"fmt"
	"log"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

type Order struct {
	ID    string `json:"id"`
	Total int    `json:"total"`
}

// Save an order together with its event, and then write its invoice exactly once.
// To run this program, add a driver to its imports: _ "modernc.org/sqlite".
func Example() {
	ctx := context.Background()
	db, err := sql.Open("sqlite", "file:shop.db?_txlock=immediate"+
		"&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)")
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	store := sqlitestore.New(db, nil)
	defer store.Close()
	if err := store.EnsureSchema(ctx); err != nil {
		log.Fatal(err)
	}
	for _, table := range []string{"example_orders", "example_invoices"} {
		if _, err := db.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS "+table+" (order_id TEXT, total INTEGER)"); err != nil {
			log.Fatal(err)
		}
	}

	orders, err := rheo.New(store, nil).EnsureStream(ctx, "orders", nil)
	if err != nil {
		log.Fatal(err)
	}
	billing, err := orders.EnsureGroup(ctx, "billing", nil)
	if err != nil {
		log.Fatal(err)
	}
	placed := rheo.NewType[Order]("order.placed")
	txs := rheo.NewTransactor(db, db.BeginTx, nil)

	// The order and its event are committed together, or not at all.
	err = txs.Run(ctx, func(tx *sql.Tx) error {
		order := Order{ID: "o-17", Total: 12}
		if _, err := tx.ExecContext(ctx, "INSERT INTO example_orders VALUES (?, ?)", order.ID, order.Total); err != nil {
			return err
		}
		return orders.AppendTx(ctx, txs.Tx(tx), placed.New(order.ID, order))
	})
	if err != nil {
		log.Fatal(err)
	}

	// InTx commits the invoice together with the event's acknowledgement.
	bill := func(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, order Order) error {
		_, err := tx.ExecContext(ctx, "INSERT INTO example_invoices VALUES (?, ?)", order.ID, order.Total)
		return err
	}
	consumer := rheo.NewConsumer(billing, rheo.Route(placed.Handle(rheo.InTx(txs, bill))), nil)
	// Drain returns once it has handled the waiting events. A service would call Run instead.
	result, err := consumer.Drain(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(result.Finished, "finished,", result.Failed, "failed")
}
