package pgstore_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// settleTimer sends the time at which the database has confirmed each settlement.
type settleTimer struct {
	*pgstore.Store
	times chan<- time.Time
}

func (s settleTimer) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	results, err := s.Store.Settle(ctx, r)
	s.times <- time.Now()
	return results, err
}

// BenchmarkWait measures the time from the acknowledgement to the return of Wait. It begins when the database has confirmed the settlement,
// or the commit of the handler's transaction.
func BenchmarkWait(b *testing.B) {
	for _, waiter := range []string{"same_process", "other_process"} {
		for _, handler := range []string{"plain", "transaction"} {
			b.Run(waiter+"/"+handler, func(b *testing.B) { benchmarkWait(b, waiter == "same_process", handler == "transaction") })
		}
	}
}

func benchmarkWait(b *testing.B, isSameProcess, isInTx bool) {
	b.Helper()
	d := newDatabase(b, pgstore.Options{})
	orders := d.createStream(b, "orders", 4, "search")
	acknowledged := make(chan time.Time, 1)
	handler := func(context.Context, *rheo.Delivery) error { return nil }
	if isInTx {
		commit := handleInTx(d.pool, func(context.Context, pgx.Tx, *rheo.Delivery, struct{}) error { return nil })
		handler = func(ctx context.Context, delivery *rheo.Delivery) error {
			err := commit(ctx, delivery)
			acknowledged <- time.Now()
			return err
		}
	} else {
		orders = rheo.New(settleTimer{d.store, acknowledged}, nil).Stream("orders")
	}
	search := orders.Group("search")
	if !isSameProcess {
		search = openDatabase(b, d.url, pgstore.Options{}, nil).Stream("orders").Group("search")
	}
	ctx, stop := context.WithCancel(b.Context())
	var consumer sync.WaitGroup
	consumer.Go(func() {
		if err := rheo.NewConsumer(orders.Group("search"), handler, nil).Run(ctx); err != nil {
			b.Error(err)
		}
	})
	defer consumer.Wait()
	defer stop()

	var delays []time.Duration
	for b.Loop() {
		stored, err := orders.Append(ctx, rheo.Event{Key: fmt.Sprint("customer-", len(delays))})
		if err != nil {
			b.Fatal(err)
		}
		if err := search.Wait(ctx, stored...); err != nil {
			b.Fatal(err)
		}
		returned := time.Now()
		delays = append(delays, max(returned.Sub(<-acknowledged), 0)) // the waiter can get its answer before the consumer does
	}
	slices.Sort(delays)
	b.ReportMetric(delays[len(delays)/2].Seconds()*1000, "p50-ms")
	b.ReportMetric(delays[len(delays)*99/100].Seconds()*1000, "p99-ms")
}
