package pgstore_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore"
)

type Order struct {
	ID    string `json:"id"`
	Total int    `json:"total"`
}

// Save an order together with its event, and then write its invoice exactly once.
// To run this program, set DATABASE_URL to a scratch database, such as postgres://localhost/shop.
func Example() {
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close()
	store := pgstore.New(pool, nil)
	defer store.Close()
	if err := store.EnsureSchema(ctx); err != nil {
		log.Fatal(err)
	}
	for _, table := range []string{"example_orders", "example_invoices"} {
		if _, err := pool.Exec(ctx, "CREATE TABLE IF NOT EXISTS "+table+" (order_id TEXT, total INTEGER)"); err != nil {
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
	txs := pgstore.NewTransactor(pool)

	// The order and its event are committed together, or not at all.
	err = txs.Run(ctx, func(tx pgx.Tx) error {
		order := Order{ID: "o-17", Total: 12}
		if _, err := tx.Exec(ctx, "INSERT INTO example_orders VALUES ($1, $2)", order.ID, order.Total); err != nil {
			return err
		}
		return orders.AppendTx(ctx, txs.Tx(tx), placed.New(order.ID, order))
	})
	if err != nil {
		log.Fatal(err)
	}

	// InTx commits the invoice together with the event's acknowledgement.
	bill := func(ctx context.Context, tx pgx.Tx, _ *rheo.Delivery, order Order) error {
		_, err := tx.Exec(ctx, "INSERT INTO example_invoices VALUES ($1, $2)", order.ID, order.Total)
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

// The order and its event are stored together, or not at all.
func ExamplePgxTx_append() {
	placeOrder := func(ctx context.Context, pool *pgxpool.Pool, orders *rheo.Stream, order Order) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			if _, err := tx.Exec(ctx, "INSERT INTO orders (id, total) VALUES ($1, $2)", order.ID, order.Total); err != nil {
				return err
			}
			placed := rheo.Event{Type: "order.placed", Key: order.ID, Payload: rheo.JSON(order)}
			return orders.AppendTx(ctx, pgstore.PgxTx(tx), placed)
		})
	}
	_ = placeOrder
}

// The invoice is written exactly once, because the event is acknowledged in the same transaction. If another
// consumer has taken over the event in the meantime, AckTx returns an error, and the invoice is rolled back.
func ExamplePgxTx_acknowledge() {
	bill := func(pool *pgxpool.Pool) rheo.Handler {
		return rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, order Order) error {
			return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
				if _, err := tx.Exec(ctx, "INSERT INTO invoices (order_id, total) VALUES ($1, $2)", order.ID, order.Total); err != nil {
					return err
				}
				return rheo.AckTx(ctx, pgstore.PgxTx(tx), d)
			})
		})
	}
	_ = bill
}

// Write the migrations to files for your own migration tool.
func ExampleMigrations() {
	writeFiles := func() error {
		for name, sql := range pgstore.Migrations(&pgstore.Options{Prefix: "events.rheo_"}) {
			if err := os.WriteFile("rheo_"+name+".sql", []byte(sql), 0o600); err != nil {
				return err
			}
		}
		return nil
	}
	_ = writeFiles
}
