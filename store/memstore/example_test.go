package memstore_test

import (
	"context"
	"fmt"
	"log"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

// Publish an event and handle it, without a database.
func Example() {
	ctx := context.Background()
	store := memstore.New(nil)

	orders, err := rheo.New(store, nil).EnsureStream(ctx, "orders", nil)
	if err != nil {
		log.Fatal(err)
	}
	billing, err := orders.EnsureGroup(ctx, "billing", nil)
	if err != nil {
		log.Fatal(err)
	}

	type Order struct {
		Total int `json:"total"`
	}
	placed := rheo.NewType[Order]("order.placed")
	if _, err := orders.Append(ctx, placed.New("alice", Order{Total: 12})); err != nil {
		log.Fatal(err)
	}

	bill := func(_ context.Context, d *rheo.Delivery, order Order) error {
		fmt.Printf("bill %s: %d\n", d.Key, order.Total)
		return nil
	}
	consumer := rheo.NewConsumer(billing, rheo.Route(placed.Handle(bill)), nil)
	// Drain returns once it has handled the waiting events. A service would call Run instead.
	if _, err := consumer.Drain(ctx); err != nil {
		log.Fatal(err)
	}
	// Output: bill alice: 12
}
