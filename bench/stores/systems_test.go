package stores

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

const (
	handlers     = 10 // the default Concurrency of Rheo's consumer
	pollInterval = 20 * time.Millisecond
)

// system carries orders from the writers to the handlers.
type system struct {
	publish func(ctx context.Context, customer string) error
	// consume handles orders until ctx is cancelled, and calls done after each one.
	consume func(ctx context.Context, done func()) error
}

// shop has the transactions of an application that places and bills orders. Each of them inserts one row of its own.
type shop interface {
	placeWithRheo(ctx context.Context, orders *rheo.Stream, customer string) error
	billWithRheo(ctx context.Context, d *rheo.Delivery) error

	placeWithOutbox(ctx context.Context, customer string) error
	// billFromOutbox bills one order and removes it from the outbox, or returns errEmptyOutbox.
	billFromOutbox(ctx context.Context) error

	// insertAlone inserts a row into the table orders or invoices, in a transaction that does nothing else.
	insertAlone(ctx context.Context, table, customer string) error
}

var errEmptyOutbox = errors.New("the outbox has no unclaimed order")

// newPlainRheo returns Rheo without transactions, and with a handler that does nothing.
func newPlainRheo(b *testing.B, db database) system {
	b.Helper()
	place := func(ctx context.Context, orders *rheo.Stream, customer string) error {
		_, err := orders.Append(ctx, newOrder(customer))
		return err
	}
	return newRheo(b, db.store, place, func(context.Context, *rheo.Delivery) error { return nil })
}

func newTransactionalRheo(b *testing.B, db database) system {
	b.Helper()
	return newRheo(b, db.store, db.shop.placeWithRheo, db.shop.billWithRheo)
}

func newRheo(b *testing.B, s rheo.Store, place func(context.Context, *rheo.Stream, string) error, bill rheo.Handler) system {
	b.Helper()
	orders, err := rheo.New(s, nil).EnsureStream(b.Context(), "orders", &rheo.StreamConfig{Partitions: 1})
	must(b, err)
	billing, err := orders.EnsureGroup(b.Context(), "billing", &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	must(b, err)
	publish := func(ctx context.Context, customer string) error { return place(ctx, orders, customer) }
	consume := func(ctx context.Context, done func()) error {
		return rheo.NewConsumer(billing, func(ctx context.Context, d *rheo.Delivery) error {
			if d.Attempt > 1 {
				b.Errorf("event %d was redelivered", d.Sequence)
				return nil
			}
			if err := bill(ctx, d); err != nil {
				return err
			}
			done()
			return nil
		}, nil).Run(ctx)
	}
	return system{publish, consume}
}

func newOrder(customer string) rheo.Event {
	return rheo.Event{Type: "order.placed", Key: customer, Payload: payload}
}

// newFloor returns the two transactions without any queue in the database. A channel carries the orders instead.
func newFloor(_ *testing.B, db database) system {
	placed := make(chan string, txBacklog)
	publish := func(ctx context.Context, customer string) error {
		if err := db.shop.insertAlone(ctx, "orders", customer); err != nil {
			return err
		}
		placed <- customer // the writers' backlog always fits
		return nil
	}
	bill := func(ctx context.Context) error {
		select {
		case customer := <-placed:
			return db.shop.insertAlone(ctx, "invoices", customer)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return system{publish, func(ctx context.Context, done func()) error { return runHandlers(ctx, bill, done) }}
}

// newOutbox returns the usual hand-written outbox, which has no order per key, no history and only one group.
func newOutbox(_ *testing.B, db database) system {
	bill := func(ctx context.Context) error {
		for {
			err := db.shop.billFromOutbox(ctx)
			if !errors.Is(err, errEmptyOutbox) {
				return err
			}
			select {
			case <-time.After(pollInterval):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	return system{db.shop.placeWithOutbox, func(ctx context.Context, done func()) error { return runHandlers(ctx, bill, done) }}
}

// runHandlers calls bill in as many loops as a consumer has handlers. It stops them all at the first error, and returns it.
func runHandlers(ctx context.Context, bill func(context.Context) error, done func()) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var running sync.WaitGroup
	for range handlers {
		running.Go(func() {
			for {
				if err := bill(ctx); err != nil {
					stop(err)
					return
				}
				done()
			}
		})
	}
	running.Wait()
	return context.Cause(ctx)
}
