package mysqlstore_test

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

type Order struct {
	ID    string `json:"id"`
	Total int    `json:"total"`
}

func Example() {
	ctx := context.Background()
	db, err := sql.Open("mysql", "app:secret@tcp(localhost)/shop?wait_timeout=30") // import _ "github.com/go-sql-driver/mysql"
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	db.SetMaxIdleConns(20)
	db.SetConnMaxIdleTime(10 * time.Second)

	events := mysqlstore.New(db, nil)
	defer events.Close()
	if err := events.EnsureSchema(ctx); err != nil {
		log.Fatal(err)
	}
	orders, err := rheo.New(events, nil).EnsureStream(ctx, "orders", &rheo.StreamConfig{Partitions: 8})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(orders.Name())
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

// The invoice is written exactly once, because the event is acknowledged in the same transaction.
func ExampleHandleSQLTx() {
	bill := func(db *sql.DB) rheo.Handler {
		return mysqlstore.HandleSQLTx(db, func(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, order Order) error {
			_, err := tx.ExecContext(ctx, "INSERT INTO invoices (order_id, total) VALUES (?, ?)", order.ID, order.Total)
			return err
		})
	}
	_ = bill
}

// Your own migration tool can create the tables.
func ExampleMigrations() {
	for name, statements := range mysqlstore.Migrations(&mysqlstore.Options{Prefix: "shop_"}) {
		fmt.Println(name, strings.Contains(statements, "`shop_events`"))
		break // the others follow
	}
	// Output: 0001_log_and_groups true
}
