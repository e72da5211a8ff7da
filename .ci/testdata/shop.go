// Shop is the program with which .ci/release tries a release. It appends an event, handles it, and ends.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/filestore"
)

func main() {
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	store := filestore.New("shop-data", nil)
	orders, err := rheo.New(store, nil).EnsureStream(ctx, "orders", nil)
	exitOnError(err)
	billing, err := orders.EnsureGroup(ctx, "billing", nil)
	exitOnError(err)
	_, err = orders.Append(ctx, rheo.Event{Type: "order.placed", Key: "alice", Payload: rheo.JSON(12)})
	exitOnError(err)
	bill := func(_ context.Context, d *rheo.Delivery, total int) error {
		fmt.Printf("bill %s: %d\n", d.Key, total)
		stop()
		return nil
	}
	exitOnError(rheo.NewConsumer(billing, rheo.HandleJSON(bill), nil).Run(ctx))
	exitOnError(store.Close())
}

func exitOnError(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
