package rheo_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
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
