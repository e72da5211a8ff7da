package rheo_test

import (
	"context"
	"fmt"
	"log"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

// Run two consumers together. Each group receives only the event types that it has handlers for.
func ExampleRunAll() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	orders, err := rheo.New(memstore.New(nil), nil).EnsureStream(ctx, "orders", nil)
	if err != nil {
		log.Fatal(err)
	}
	placed := rheo.NewType[int]("order.placed")
	billed := rheo.NewType[int]("order.billed")
	if _, err := orders.Append(ctx, placed.New("alice", 12)); err != nil {
		log.Fatal(err)
	}

	bill := func(ctx context.Context, d *rheo.Delivery, total int) error {
		fmt.Printf("bill %s: %d\n", d.Key, total)
		event := billed.New(d.Key, total)
		event.ID = d.ID + "/billed" // so that a redelivery does not append it twice
		_, err := orders.Append(ctx, event)
		return err
	}
	ship := func(_ context.Context, d *rheo.Delivery, _ int) error {
		fmt.Println("ship to", d.Key)
		stop() // in a real service, a signal cancels ctx
		return nil
	}
	newConsumer := func(name string, handlers ...rheo.TypeHandler) *rheo.Consumer {
		group, err := orders.EnsureGroup(ctx, name, &rheo.GroupConfig{Filter: rheo.FilterFor(handlers...), Revision: 1})
		if err != nil {
			log.Fatal(err)
		}
		return rheo.NewConsumer(group, rheo.Route(handlers...), nil)
	}

	billing := newConsumer("billing", placed.Handle(bill))
	shipping := newConsumer("shipping", billed.Handle(ship))
	if err := rheo.RunAll(ctx, billing, shipping); err != nil {
		log.Fatal(err)
	}
	// Output:
	// bill alice: 12
	// ship to alice
}
