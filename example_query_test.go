package rheo_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strings"

	"github.com/rheo-go/rheo"
)

// Find events by their fields, including fields inside the payload.
func ExampleStream_Query() {
	ctx := context.Background()
	orders := groupWith(ctx,
		rheo.Event{ID: "a", Type: "order.placed", Payload: []byte(`{"total": 12, "customer": {"country": "NL"}}`)},
		rheo.Event{ID: "b", Type: "order.placed", Payload: []byte(`{"total": 700, "customer": {"country": "NL"}}`)},
		rheo.Event{ID: "c", Type: "order.cancelled"},
	).Stream()

	filter := rheo.Filter{
		Types: []string{"order.placed"},
		Where: []rheo.Condition{
			{Field: "payload.total", Op: ">", Value: 100},
			{Field: "payload.customer.country", Op: "in", Value: []string{"NL", "BE"}},
		},
	}
	for event, err := range orders.Query(ctx, filter, nil) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(event.ID)
	}
	// Output: b
}

// Show the newest events first, two per page.
func ExampleStream_Query_pages() {
	ctx := context.Background()
	orders := groupWith(ctx, rheo.Event{ID: "a"}, rheo.Event{ID: "b"}, rheo.Event{ID: "c"}).Stream()

	options := &rheo.QueryOptions{ByTime: true, Descending: true, Limit: 2}
	for page := 1; page <= 2; page++ {
		events, err := rheo.Collect(orders.Query(ctx, rheo.Filter{}, options))
		if err != nil {
			log.Fatal(err)
		}
		for _, event := range events {
			fmt.Println("page", page, "has", event.ID)
			options.After = &event
		}
	}
	// Output:
	// page 1 has c
	// page 1 has b
	// page 2 has a
}

// Read events as they arrive. If you save the position, you can resume from it later.
func ExampleStream_Tail() {
	ctx := context.Background()
	orders := groupWith(ctx, rheo.Event{ID: "a"}, rheo.Event{ID: "b"}, rheo.Event{ID: "c"}).Stream()

	at := rheo.Beginning
	for _, last := range []string{"b", "c"} {
		for event, err := range orders.Tail(ctx, rheo.Filter{}, &at) {
			if err != nil {
				log.Fatal(err)
			}
			fmt.Println(event.ID)
			if event.ID == last {
				break
			}
		}
		fmt.Println("stopped") // at is a string that you can save
	}
	// Output:
	// a
	// b
	// stopped
	// c
	// stopped
}

// After fixing a bug, redeliver the events that it affected.
func ExampleGroup_Replay() {
	ctx := context.Background()
	billing := groupWith(ctx, rheo.Event{ID: "a", Key: "alice"}, rheo.Event{ID: "b", Key: "bob"})
	if err := billing.Seek(ctx, rheo.End); err != nil { // as if the group had handled everything
		log.Fatal(err)
	}

	n, err := billing.Replay(ctx, rheo.Filter{Keys: []string{"alice"}})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(n, "event will be delivered again")
	// Output: 1 event will be delivered again
}

// Inspect the dead letters and redeliver some of them.
func ExampleGroup_Redrive() {
	ctx, stop := context.WithCancel(context.Background())
	billing := groupWith(ctx, rheo.Event{ID: "o-17"})
	reject := func(ctx context.Context, d *rheo.Delivery) error {
		defer stop()
		return rheo.Reject(errors.New("card service: unknown currency"))
	}
	if err := rheo.NewConsumer(billing, reject, nil).Run(ctx); err != nil {
		log.Fatal(err)
	}

	ctx = context.Background()
	var declined []rheo.DeadLetter
	for letter, err := range billing.DeadLetters(ctx, rheo.Filter{}) {
		if err != nil {
			log.Fatal(err)
		}
		if strings.Contains(letter.Reason, "card service") {
			declined = append(declined, letter)
		}
	}
	n, err := billing.Redrive(ctx, declined...)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(n, "event will be delivered again")
	// Output: 1 event will be delivered again
}
