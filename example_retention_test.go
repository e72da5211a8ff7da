package rheo_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

// Keep events for 30 days. No consumer runs here, so the program calls Trim itself.
func ExampleStream_Trim() {
	ctx := context.Background()
	client := rheo.New(memstore.New(nil), nil)
	orders, err := client.EnsureStream(ctx, "orders", &rheo.StreamConfig{MaxAge: 30 * 24 * time.Hour})
	if err != nil {
		log.Fatal(err)
	}
	lastYear := time.Now().AddDate(-1, 0, 0)
	if _, err := orders.Append(ctx, rheo.Event{ID: "old", Timestamp: lastYear}, rheo.Event{ID: "new"}); err != nil {
		log.Fatal(err)
	}

	n, err := orders.Trim(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(n, "event removed")
	// Output: 1 event removed
}

// Alice asks you to delete her data. The other events keep their sequence numbers.
func ExampleStream_Erase() {
	ctx := context.Background()
	orders := groupWith(ctx, rheo.Event{Key: "alice"}, rheo.Event{Key: "bob"}).Stream()

	if _, err := orders.Erase(ctx, rheo.Filter{Keys: []string{"alice"}}); err != nil {
		log.Fatal(err)
	}
	for event, err := range orders.Query(ctx, rheo.Filter{}, nil) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(event.Sequence, event.Key)
	}
	// Output: 2 bob
}

// Deleting a stream also deletes its groups.
func ExampleStream_Delete() {
	ctx := context.Background()
	billing := groupWith(ctx, rheo.Event{ID: "o-17"})

	if err := billing.Stream().Delete(ctx); err != nil {
		log.Fatal(err)
	}
	_, err := billing.Info(ctx)
	fmt.Println(errors.Is(err, rheo.ErrNotFound))
	// Output: true
}

// Delete a group that you no longer run. Otherwise the stream keeps all events that the group has not finished.
func ExampleGroup_Delete() {
	ctx := context.Background()
	orders := groupWith(ctx, rheo.Event{ID: "o-17"}).Stream()

	if err := orders.Group("billing").Delete(ctx); err != nil {
		log.Fatal(err)
	}
	groups, err := orders.Groups(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(len(groups), "groups are left")
	// Output: 0 groups are left
}
