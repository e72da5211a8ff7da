package mysqlstore_test

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

type Order struct {
	ID    string `json:"id"`
	Total int    `json:"total"`
}

// Save an order together with its event, and then write its invoice exactly once.
// To run this program, set MYSQL_DSN to a scratch database, such as
// "app:secret@tcp(localhost)/shop?wait_timeout=30&timeout=5s&readTimeout=10s".
func Example() {
	ctx := context.Background()
	db, err := sql.Open("mysql", os.Getenv("MYSQL_DSN")) // importing mysqlstore registers the driver
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	db.SetMaxOpenConns(20)
	db.SetMaxIdleConns(20)
	db.SetConnMaxIdleTime(10 * time.Second)
	store := mysqlstore.New(db, nil)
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

// The order and its event are stored together, or not at all.
func ExampleSQLTx() {
	placeOrder := func(ctx context.Context, tx *sql.Tx, orders *rheo.Stream, order Order) error {
		if _, err := tx.ExecContext(ctx, "INSERT INTO orders (id, total) VALUES (?, ?)", order.ID, order.Total); err != nil {
			return err
		}
		placed := rheo.Event{Type: "order.placed", Key: order.ID, Payload: rheo.JSON(order)}
		return orders.AppendTx(ctx, mysqlstore.SQLTx(tx), placed)
	}
	_ = placeOrder
}

// Your own migration tool can create the tables.
func ExampleMigrations() {
	for name, statements := range mysqlstore.Migrations(&mysqlstore.Options{Prefix: "shop_"}) {
		fmt.Println(name, strings.Contains(statements, "`shop_events`"))
		break // print only the first one
	}
	// Output: 0001_log_and_groups true
}
