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

// See how much a group still has to do.
func ExampleGroup_Info() {
	ctx := context.Background()
	billing := groupWith(ctx, rheo.Event{ID: "o-17"}, rheo.Event{ID: "o-18"})

	info, err := billing.Info(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(info.Unfinished, "unfinished,", info.DeadLetters, "dead letters")
	// Output: 2 unfinished, 0 dead letters
}

// Find out what a group is waiting for.
func ExampleGroup_Pending() {
	ctx := context.Background()
	billing := groupAfterFailure(ctx, rheo.RetryAfter(time.Hour, errors.New("card service is down")))

	for event, err := range billing.Pending(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s, attempt %d: %s\n", event.ID, event.Attempts, event.LastError)
	}
	// Output: o-17, attempt 1: card service is down
}

// The card service is back, so the event need not wait for an hour.
func ExampleGroup_RetryNow() {
	ctx := context.Background()
	billing := groupAfterFailure(ctx, rheo.RetryAfter(time.Hour, errors.New("card service is down")))

	n, err := billing.RetryNow(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(n, "event is due now")
	// Output: 1 event is due now
}

// More attempts cannot help, so make the event a dead letter now.
func ExampleGroup_GiveUp() {
	ctx := context.Background()
	billing := groupAfterFailure(ctx, errors.New("unknown currency"))

	pending, err := rheo.Collect(billing.Pending(ctx))
	if err != nil {
		log.Fatal(err)
	}
	n, err := billing.GiveUp(ctx, pending...)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(n, "new dead letter")
	// Output: 1 new dead letter
}

// See why a group has given up on events.
func ExampleGroup_DeadLetters() {
	ctx := context.Background()
	billing := groupAfterFailure(ctx, rheo.Reject(errors.New("unknown currency")))

	for letter, err := range billing.DeadLetters(ctx, rheo.Filter{}) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s: %s\n", letter.ID, letter.Reason)
	}
	// Output: o-17: unknown currency
}

// You have billed the order by hand, so remove its dead letter.
func ExampleGroup_Discard() {
	ctx := context.Background()
	billing := groupAfterFailure(ctx, rheo.Reject(errors.New("unknown currency")))

	letters, err := rheo.Collect(billing.DeadLetters(ctx, rheo.Filter{IDs: []string{"o-17"}}))
	if err != nil {
		log.Fatal(err)
	}
	n, err := billing.Discard(ctx, letters...)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(n, "dead letter removed")
	// Output: 1 dead letter removed
}

// Skip the events that are older than an hour.
func ExampleGroup_Seek() {
	ctx := context.Background()
	alerts := groupWith(ctx, rheo.Event{ID: "old", Timestamp: time.Now().Add(-24 * time.Hour)}, rheo.Event{ID: "new"})

	if err := alerts.Seek(ctx, rheo.PositionAt(time.Now().Add(-time.Hour))); err != nil {
		log.Fatal(err)
	}
	info, err := alerts.Info(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(info.Unfinished, "event is left")
	// Output: 1 event is left
}

// Stop all consumers of a group during maintenance. If you forget to resume, the pause ends after an hour.
func ExampleGroup_Pause() {
	ctx := context.Background()
	billing := groupWith(ctx, rheo.Event{ID: "o-17"})

	if err := billing.Pause(ctx, "the card service moves", time.Now().Add(time.Hour)); err != nil {
		log.Fatal(err)
	}
	info, err := billing.Info(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("paused:", info.Paused)
	if err := billing.Resume(ctx); err != nil {
		log.Fatal(err)
	}
	// Output: paused: the card service moves
}

// groupAfterFailure returns a group whose handler has returned this error for the event o-17.
func groupAfterFailure(ctx context.Context, failure error) *rheo.Group {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	group := groupWith(ctx, rheo.Event{ID: "o-17"})
	handler := func(context.Context, *rheo.Delivery) error {
		stop()
		return failure
	}
	if err := rheo.NewConsumer(group, handler, nil).Run(ctx); err != nil {
		log.Fatal(err)
	}
	return group
}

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
