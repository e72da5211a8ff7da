package rheo_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
)

// This middleware reports failures, but not a handler that merely postpones its event.
func ExampleIsFailure() {
	reportFailures := func(next rheo.Handler) rheo.Handler {
		return func(ctx context.Context, d *rheo.Delivery) error {
			err := next(ctx, d)
			if rheo.IsFailure(err) {
				fmt.Println("failed:", err)
			}
			return err
		}
	}
	for _, result := range []error{nil, rheo.Release(time.Minute), errors.New("disk full")} {
		handler := reportFailures(func(context.Context, *rheo.Delivery) error { return result })
		_ = handler(context.Background(), &rheo.Delivery{})
	}
	// Output: failed: disk full
}

// Downloads get three attempts in a group that allows 25, and somebody is told if the last one fails.
func ExamplePolicy() {
	download := rheo.NewType[string]("download")
	ctx, stop := context.WithCancel(context.Background())
	workers := groupWith(ctx, download.New("", "talk.mp4"))

	fetch := func(context.Context, *rheo.Delivery, string) error { return errors.New("disk full") }
	handler := rheo.Route(download.Handle(fetch).With(rheo.Policy{
		MaxAttempts: 3,
		Timeout:     10 * time.Minute,
		RetryDelay:  func(attempt int, _ error) time.Duration { return time.Duration(attempt) * time.Millisecond },
		OnLastFailure: func(_ context.Context, d *rheo.Delivery, failure error) error {
			defer stop()
			file, err := download.Decode(d.Event)
			fmt.Printf("%s has failed %d times: %v\n", file, d.Attempt, failure)
			return err
		},
	}))
	if err := rheo.NewConsumer(workers, handler, nil).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output: talk.mp4 has failed 3 times: disk full
}

// The job runs now, and then every day at midnight UTC.
func ExampleStartingNow() {
	ctx, stop := context.WithCancel(context.Background())
	workers := groupWith(ctx)

	var repeating sync.WaitGroup
	defer repeating.Wait()
	repeating.Go(func() {
		daily := rheo.StartingNow(rheo.Every(24 * time.Hour))
		if err := workers.Stream().Repeat(ctx, "prune", daily, rheo.Event{Type: "prune"}); err != nil {
			log.Print(err)
		}
	})
	err := rheo.NewConsumer(workers, func(_ context.Context, d *rheo.Delivery) error {
		fmt.Println(d.Type)
		stop()
		return nil
	}, &rheo.ConsumerOptions{Concurrency: 1}).Run(ctx)
	if err != nil {
		log.Print(err)
	}
	// Output: prune
}

// A job that is scheduled for later already has a state.
func ExampleGroup_StateOf_scheduled() {
	ctx := context.Background()
	workers := groupWith(ctx)
	export := rheo.Event{ID: "export-17", Key: "alice"}
	if _, err := workers.Stream().Schedule(ctx, rheo.ScheduledEvent{At: time.Now().Add(time.Hour), Event: export}); err != nil {
		log.Fatal(err)
	}
	state, err := workers.StateOf(ctx, export)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(state.State, "in", time.Until(state.Until).Round(time.Hour))
	// Output: scheduled in 1h0m0s
}
