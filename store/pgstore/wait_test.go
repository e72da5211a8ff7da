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
	"github.com/rheo-go/rheo/store/pgstore"
)

// BenchmarkWait measures the time from the end of a handler to the return of Wait. That includes the acknowledgement or the commit.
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
	search := orders.Group("search")
	if !isSameProcess {
		search = openDatabase(b, d.url, pgstore.Options{}, nil).Stream("orders").Group("search")
	}
	handled := make(chan time.Time, 1)
	handler := func(context.Context, *rheo.Delivery) error {
		handled <- time.Now()
		return nil
	}
	if isInTx {
		handler = pgstore.HandlePgxTx(d.pool, func(context.Context, pgx.Tx, *rheo.Delivery, struct{}) error {
			handled <- time.Now()
			return nil
		})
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
		delays = append(delays, time.Since(<-handled))
	}
	slices.Sort(delays)
	b.ReportMetric(delays[len(delays)/2].Seconds()*1000, "p50-ms")
	b.ReportMetric(delays[len(delays)*99/100].Seconds()*1000, "p99-ms")
}
