package rheo_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

// A group that starts at the end gets only new events.
func ExampleStream_EnsureGroup() {
	ctx := context.Background()
	orders, err := rheo.New(memstore.New(nil), nil).EnsureStream(ctx, "orders", nil)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := orders.Append(ctx, rheo.Event{Type: "order.placed"}); err != nil {
		log.Fatal(err)
	}
	for name, start := range map[string]rheo.Position{"billing": rheo.Beginning, "alerts": rheo.End} {
		group, err := orders.EnsureGroup(ctx, name, &rheo.GroupConfig{Start: start})
		if err != nil {
			log.Fatal(err)
		}
		info, err := group.Info(ctx)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(name, "has", info.Unfinished, "events to handle")
	}
	// Unordered output:
	// billing has 1 events to handle
	// alerts has 0 events to handle
}

// The handler fails the first time, and the event is retried after a second.
func ExampleNewConsumer() {
	ctx, stop := context.WithCancel(context.Background())
	billing := groupWith(ctx, rheo.Event{ID: "o-17"})

	handler := func(ctx context.Context, d *rheo.Delivery) error {
		fmt.Printf("%s, attempt %d, last error %q\n", d.ID, d.Attempt, d.LastError)
		if d.Attempt == 1 {
			return errors.New("card service is down")
		}
		stop()
		return nil
	}
	consumer := rheo.NewConsumer(billing, handler, &rheo.ConsumerOptions{Concurrency: 20})
	if err := consumer.Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output:
	// o-17, attempt 1, last error ""
	// o-17, attempt 2, last error "card service is down"
}

// Run until the process receives a signal, and then let running handlers finish.
func ExampleConsumer_Run() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	billing := groupWith(ctx, rheo.Event{ID: "o-17"})

	handler := func(ctx context.Context, d *rheo.Delivery) error {
		stop() // as if you pressed Ctrl-C now
		fmt.Println("billed", d.ID)
		return nil
	}
	if err := rheo.NewConsumer(billing, handler, nil).Run(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println("stopped")
	// Output:
	// billed o-17
	// stopped
}

// The handler gets the payload as a struct.
func ExampleHandleJSON() {
	ctx, stop := context.WithCancel(context.Background())
	billing := groupWith(ctx, rheo.Event{Key: "alice", Payload: []byte(`{"total": 12}`)})

	type Order struct {
		Total int `json:"total"`
	}
	bill := func(ctx context.Context, d *rheo.Delivery, order Order) error {
		fmt.Println("bill", d.Key, order.Total)
		stop()
		return nil
	}
	if err := rheo.NewConsumer(billing, rheo.HandleJSON(bill), nil).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output: bill alice 12
}

// Each type of event has its own handler.
func ExampleHandleTypes() {
	ctx, stop := context.WithCancel(context.Background())
	billing := groupWith(ctx, rheo.Event{Type: "order.placed"}, rheo.Event{Type: "order.viewed"}, rheo.Event{Type: "order.cancelled"})

	handler := rheo.HandleTypes(map[string]rheo.Handler{
		"order.placed": func(ctx context.Context, d *rheo.Delivery) error {
			fmt.Println("bill")
			return nil
		},
		"order.cancelled": func(ctx context.Context, d *rheo.Delivery) error {
			fmt.Println("refund")
			stop()
			return nil
		},
		"*": func(ctx context.Context, d *rheo.Delivery) error {
			fmt.Println("ignore", d.Type)
			return nil
		},
	})
	if err := rheo.NewConsumer(billing, handler, &rheo.ConsumerOptions{Concurrency: 1}).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output:
	// bill
	// ignore order.viewed
	// refund
}

// A handler's return value decides what happens to the event.
func ExampleReject() {
	ctx, stop := context.WithCancel(context.Background())
	billing := groupWith(ctx, rheo.Event{ID: "o-17", Payload: rheo.JSON(Order{Total: -1})})

	bill := func(ctx context.Context, d *rheo.Delivery, order Order) error {
		defer stop()
		if order.Total < 0 {
			return rheo.Reject(errors.New("the total is negative")) // a retry cannot help
		}
		if time.Now().Hour() < 6 {
			return rheo.Release(time.Hour) // the bank is closed; the attempt does not count
		}
		return nil
	}
	if err := rheo.NewConsumer(billing, rheo.HandleJSON(bill), nil).Run(ctx); err != nil {
		log.Fatal(err)
	}
	for letter, err := range billing.DeadLetters(context.Background(), rheo.Filter{}) {
		fmt.Println(letter.ID, letter.Reason, err)
	}
	// Output: o-17 the total is negative <nil>
}

// The handler writes several events at once. If it fails, all of them are redelivered.
func ExampleNewBatchConsumer() {
	ctx, stop := context.WithCancel(context.Background())
	reports := groupWith(ctx, rheo.Event{ID: "a"}, rheo.Event{ID: "b"}, rheo.Event{ID: "c"})

	write := func(ctx context.Context, batch []*rheo.Delivery) error {
		fmt.Println("write", len(batch), "events")
		stop()
		return nil
	}
	consumer := rheo.NewBatchConsumer(reports, write, &rheo.ConsumerOptions{BatchSize: 500, BatchWait: time.Second / 10})
	if err := consumer.Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output: write 3 events
}

// A receiver returns events when you ask for them.
func ExampleNewReceiver() {
	ctx := context.Background()
	archive := groupWith(ctx, rheo.Event{ID: "a"}, rheo.Event{ID: "b"}, rheo.Event{ID: "c"})

	receiver := rheo.NewReceiver(archive, nil)
	defer receiver.Close()
	events, err := receiver.Receive(ctx, 100)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("received", len(events), "events")
	if err := receiver.Settle(ctx, nil, events...); err != nil {
		log.Fatal(err)
	}
	// Output: received 3 events
}

// groupWith returns a group that has these events to handle.
func groupWith(ctx context.Context, events ...rheo.Event) *rheo.Group {
	stream, err := rheo.New(memstore.New(nil), nil).EnsureStream(ctx, "orders", nil)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := stream.Append(ctx, events...); err != nil {
		log.Fatal(err)
	}
	group, err := stream.EnsureGroup(ctx, "billing", nil)
	if err != nil {
		log.Fatal(err)
	}
	return group
}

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

// The job runs now, and then every day at midnight UTC. Its key and the group's MaxPerKey keep its runs from overlapping.
func ExampleStartingNow() {
	ctx, stop := context.WithCancel(context.Background())
	workers, err := groupWith(ctx).Stream().EnsureGroup(ctx, "workers", &rheo.GroupConfig{MaxPerKey: 1})
	if err != nil {
		log.Fatal(err)
	}

	var repeating sync.WaitGroup
	defer repeating.Wait()
	repeating.Go(func() {
		daily := rheo.StartingNow(rheo.Every(24 * time.Hour))
		if err := workers.Stream().Repeat(ctx, "prune", daily, rheo.Event{Type: "prune", Key: "prune"}); err != nil {
			log.Print(err)
		}
	})
	err = rheo.NewConsumer(workers, func(_ context.Context, d *rheo.Delivery) error {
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
