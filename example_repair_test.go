package rheo_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/rheo-go/rheo"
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
