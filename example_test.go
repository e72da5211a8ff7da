package rheo_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

type Order struct{ Total int }

// Publish an event, and handle it. To keep the events in a database, replace memstore.
func Example() {
	ctx, stop := context.WithCancel(context.Background())
	client := rheo.New(memstore.New(nil), nil)
	orders, err := client.EnsureStream(ctx, "orders", nil)
	if err != nil {
		log.Fatal(err)
	}
	billing, err := orders.EnsureGroup(ctx, "billing", nil)
	if err != nil {
		log.Fatal(err)
	}
	placed := rheo.Event{Type: "order.placed", Key: "alice", Payload: rheo.JSON(Order{Total: 12})}
	if _, err := orders.Append(ctx, placed); err != nil {
		log.Fatal(err)
	}
	bill := func(ctx context.Context, d *rheo.Delivery, order Order) error {
		fmt.Printf("bill %s: %d\n", d.Key, order.Total)
		stop()     // in a real service, a signal cancels ctx
		return nil // return an error to retry the event later
	}
	consumer := rheo.NewConsumer(billing, rheo.HandleJSON(bill), nil)
	if err := consumer.Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output: bill alice: 12
}

func ExampleNew() {
	client := rheo.New(memstore.New(nil), &rheo.Options{ProcessName: "worker-1"})
	if _, err := client.EnsureStream(context.Background(), "orders", nil); err != nil {
		log.Fatal(err)
	}
	streams, err := client.Streams(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(streams[0].Name)
	// Output: orders
}

// Many processes can run this when they start. Only the first one creates the stream.
func ExampleClient_EnsureStream() {
	ctx := context.Background()
	client := rheo.New(memstore.New(nil), nil)
	for range 2 {
		orders, err := client.EnsureStream(ctx, "orders", &rheo.StreamConfig{Partitions: 16})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(orders.Name())
	}
	// Output:
	// orders
	// orders
}

// The second append stores nothing, because the stream already contains an event with the same ID.
func ExampleStream_Append() {
	ctx := context.Background()
	orders, err := rheo.New(memstore.New(nil), nil).EnsureStream(ctx, "orders", nil)
	if err != nil {
		log.Fatal(err)
	}
	for range 2 {
		stored, err := orders.Append(ctx, rheo.Event{
			ID: "o-17/placed", Type: "order.placed", Key: "alice", Payload: rheo.JSON(Order{Total: 12}),
		})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(stored[0].ID, "has sequence", stored[0].Sequence)
	}
	// Output:
	// o-17/placed has sequence 1
	// o-17/placed has sequence 1
}

// Use Stream when another program creates the stream, so that you cannot create it with the wrong settings by accident.
func ExampleClient_Stream() {
	orders := rheo.New(memstore.New(nil), nil).Stream("orders")
	_, err := orders.Append(context.Background(), rheo.Event{Type: "order.placed"})
	if errors.Is(err, rheo.ErrNotFound) {
		fmt.Println("nobody has created the stream yet")
	}
	// Output: nobody has created the stream yet
}

func ExampleJSON() {
	placed := rheo.Event{Type: "order.placed", Payload: rheo.JSON(Order{Total: 12})}
	fmt.Println(placed.Type, string(placed.Payload))
	// Output: order.placed {"Total":12}
}

// The handler of a new type also gets the events of the old one.
func ExampleNewType() {
	type PriceV1 struct{ Euros int }
	type Price struct{ Cents int }
	pricedV1 := rheo.NewType[PriceV1]("product.priced")
	priced := rheo.NewType[Price]("product.priced.v2", rheo.Upgrade(pricedV1, func(old PriceV1) (Price, error) {
		return Price{Cents: 100 * old.Euros}, nil
	}))

	ctx, stop := context.WithCancel(context.Background())
	catalog := groupWith(ctx, pricedV1.New("tea", PriceV1{Euros: 3}))
	handler := rheo.Route(priced.Handle(func(_ context.Context, d *rheo.Delivery, price Price) error {
		fmt.Println(d.Key, price.Cents)
		stop()
		return nil
	}))
	if err := rheo.NewConsumer(catalog, handler, nil).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output: tea 300
}

// The order and its event are stored together, or not at all. See examples/sql for a complete program.
func ExampleStream_AppendTx() {
	ctx := context.Background()
	db, err := sql.Open("sqlite", "file:shop.db?_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_txlock=immediate") // import _ "modernc.org/sqlite"
	if err != nil {
		log.Fatal(err)
	}
	store := sqlitestore.New(db, nil)
	defer store.Close()
	if err := store.EnsureSchema(ctx); err != nil {
		log.Fatal(err)
	}
	orders, err := rheo.New(store, nil).EnsureStream(ctx, "orders", nil)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := db.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS orders (customer TEXT, total INTEGER)"); err != nil {
		log.Fatal(err)
	}

	txs := rheo.NewTransactor(db, db.BeginTx, nil)
	err = txs.Run(ctx, func(tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, "INSERT INTO orders VALUES ('alice', 12)"); err != nil {
			return err
		}
		placed := rheo.Event{Type: "order.placed", Key: "alice", Payload: rheo.JSON(Order{Total: 12})}
		return orders.AppendTx(ctx, txs.Tx(tx), placed)
	})
	if err != nil {
		log.Fatal(err)
	}
}
