package guides

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

func billOrder(_ context.Context, d *rheo.Delivery, order Order) error {
	if order.Total < 0 {
		return rheo.Reject(errors.New("the total is negative"))
	}
	log.Printf("bill %s: %d", d.Key, order.Total)
	return nil
}

func runBilling(ctx context.Context, orders *rheo.Stream) error {
	billing, err := orders.EnsureGroup(ctx, "billing", nil)
	if err != nil {
		return err
	}
	handler := rheo.Route(Placed.Handle(billOrder), Refunded.Handle(refundOrder))
	return rheo.NewConsumer(billing, handler, nil).Run(ctx)
}

func TestRunBilling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		orders := newOrders(t, 12, -1)
		must(t, runBilling(endAfter(t, time.Minute), orders))
		expectProgress(t, orders.Group("billing"), "0 unfinished, 1 dead")
	})
}

func TestFilterOfGroup(t *testing.T) {
	ctx, orders := t.Context(), newOrders(t, 12)
	handlers := []rheo.TypeHandler{Placed.Handle(billOrder), Refunded.Handle(refundOrder)}
	handler := rheo.Route(handlers...)
	billing, err := orders.EnsureGroup(ctx, "billing", &rheo.GroupConfig{Filter: rheo.FilterFor(handlers...)})
	must(t, err)
	must(t, appendPatiently(ctx, orders, rheo.Event{Type: "order.viewed"}))
	expect(t, rheotest.Consume(t, billing, handler), "[acknowledge]")
}

func TestOrderOfKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		orders := newOrders(t, 1, 2)
		failFirst := func(group *rheo.Group) (handled []int64) {
			var mu sync.Mutex
			rheotest.Consume(t, group, func(_ context.Context, d *rheo.Delivery) error {
				if d.Sequence == 1 && d.Attempt == 1 {
					return errors.New("no parcel")
				}
				mu.Lock()
				defer mu.Unlock()
				handled = append(handled, d.Sequence)
				return nil
			})
			return handled
		}
		expect(t, failFirst(newGroup(t, orders, "shipping")), "[1 2]")

		mailer, err := orders.EnsureGroup(ctx, "mailer", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
		must(t, err)
		expect(t, failFirst(mailer), "[2 1]")
	})
}

func TestStrictOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, orders := t.Context(), newOrders(t, -1, 2)
		index, err := orders.EnsureGroup(ctx, "index", &rheo.GroupConfig{
			Ordering:    rheo.OrderingKey,
			StrictOrder: true,
		})
		must(t, err)
		expect(t, rheotest.Consume(t, index, rheo.HandleJSON(billOrder)), "[retry: the total is negative]")
		fixed := func(context.Context, *rheo.Delivery) error { return nil }
		expect(t, rheotest.Consume(t, index, fixed), "[acknowledge acknowledge]")
	})
}

func TestConcurrencyAndTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		billing, err := newOrders(t, make([]int, 50)...).EnsureGroup(t.Context(), "billing", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
		must(t, err)
		handler := func(ctx context.Context, _ *rheo.Delivery) error { <-ctx.Done(); return nil }
		consumer := rheo.NewConsumer(billing, handler, &rheo.ConsumerOptions{
			Concurrency:    50,
			HandlerTimeout: 30 * time.Second,
		})
		start := time.Now()
		must(t, consumer.Run(endAfter(t, 31*time.Second)))
		expect(t, time.Since(start), "31s") // no handler was left to wait for
		expectProgress(t, billing, "0 unfinished, 0 dead")
	})
}

func TestBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		search := newGroup(t, newOrders(t, 1, 2, 3), "search")
		must(t, appendPatiently(t.Context(), search.Stream(), rheo.Event{Payload: rheo.JSON("no order")}))
		var sizes []int
		indexOrders := func(_ context.Context, orders []Order) error { sizes = append(sizes, len(orders)); return nil }
		handler := func(ctx context.Context, batch []*rheo.Delivery) error {
			results := make(rheo.BatchErrors, len(batch))
			var valid []Order
			for i, d := range batch {
				var order Order
				if err := json.Unmarshal(d.Payload, &order); err != nil {
					results[i] = rheo.Reject(err) // only this event
					continue
				}
				valid = append(valid, order)
			}
			ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
			defer cancel()
			if err := indexOrders(ctx, valid); err != nil {
				return err // the whole batch
			}
			return results
		}
		consumer := rheo.NewBatchConsumer(search, handler, &rheo.ConsumerOptions{BatchSize: 500})
		must(t, consumer.Run(endAfter(t, time.Minute)))
		expect(t, sizes, "[3]")
		expectProgress(t, search, "0 unfinished, 1 dead")
	})
}

func TestSeveralGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := endAfter(t, time.Minute)
		orders := newOrders(t, 12)
		billing := newGroup(t, orders, "billing")
		emails := newGroup(t, orders, "emails")
		billingHandler, emailHandler := finishEvent, finishEvent
		err := rheo.RunAll(ctx,
			rheo.NewConsumer(billing, billingHandler, nil),
			rheo.NewConsumer(emails, emailHandler, nil),
		)
		must(t, err)
		expectProgress(t, billing, "0 unfinished, 0 dead")
		expectProgress(t, emails, "0 unfinished, 0 dead")
	})
}

func runJob(ctx context.Context, consumer *rheo.Consumer) error {
	ctx, cancel := context.WithTimeout(ctx, 4*time.Minute)
	defer cancel()
	result, err := consumer.Drain(ctx)
	slog.Info("drained", "finished", result.Finished, "waiting", result.Waiting)
	if err == nil && result.Failed > 0 {
		return fmt.Errorf("%d events have failed; the last error: %s", result.Failed, result.LastError)
	}
	return err
}

func TestJobEndsByItself(t *testing.T) {
	orders := newOrders(t)
	billing := newGroup(t, orders, "billing")
	if _, err := orders.Append(t.Context(), rheo.Event{}); err != nil {
		t.Fatal(err)
	}
	if err := runJob(t.Context(), rheo.NewConsumer(billing, finishEvent, nil)); err != nil {
		t.Fatal(err)
	}
	expectProgress(t, billing, "0 unfinished, 0 dead")
	fail := func(context.Context, *rheo.Delivery) error { return errors.New("no route") }
	if err := runJob(t.Context(), rheo.NewConsumer(newGroup(t, orders, "mail"), fail, nil)); err == nil {
		t.Error("the job succeeds although its event has failed")
	}
}
