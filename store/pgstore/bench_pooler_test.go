package pgstore_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/pgstore"
)

// BenchmarkPoolerLatency measures the time from the start of an append to its handler, which has another store and another pool.
func BenchmarkPoolerLatency(b *testing.B) {
	const gap = 50 * time.Millisecond
	b.Run("direct", func(b *testing.B) {
		measureLatency(b, testservers.Postgres(b).Database(b), pgstore.Options{}, nil, gap)
	})
	b.Run("listener", func(b *testing.B) {
		direct := testservers.Postgres(b).Database(b)
		measureLatency(b, testservers.PgBouncer(b, direct), pgstore.Options{ConnectListener: connectTo(direct)}, useNoPreparedStatements, gap)
	})
	b.Run("polling", func(b *testing.B) {
		pooled := testservers.PgBouncer(b, testservers.Postgres(b).Database(b))
		measureLatency(b, pooled, pgstore.Options{WithoutNotify: true}, useNoPreparedStatements, time.Second) // so that appends fall anywhere between two polls
	})
}

// measureLatency waits for a random part of the gap before each append, and 30 ms more, so that the stream does not count as busy.
func measureLatency(b *testing.B, url string, o pgstore.Options, adjust func(*pgxpool.Config), gap time.Duration) {
	b.Helper()
	orders := openDatabase(b, url, o, adjust).createStream(b, "orders", 1, "g")
	group := openDatabase(b, url, o, adjust).Stream("orders").Group("g")
	handled := make(chan time.Time, 1)
	ctx, stop := context.WithCancel(b.Context())
	var consumer sync.WaitGroup
	defer consumer.Wait()
	defer stop()
	consumer.Go(func() {
		defer close(handled)
		err := rheo.NewConsumer(group, func(context.Context, *rheo.Delivery) error {
			handled <- time.Now()
			return nil
		}, nil).Run(ctx)
		if err != nil {
			b.Error(err)
		}
	})
	measure := func() time.Duration {
		<-time.After(30*time.Millisecond + rand.N(gap))
		began := time.Now()
		if _, err := orders.Append(ctx, rheo.Event{}); err != nil {
			b.Fatal(err)
		}
		return (<-handled).Sub(began)
	}
	for range 3 { // opens the connections
		measure()
	}
	var times []time.Duration
	for b.Loop() {
		times = append(times, measure())
	}
	slices.Sort(times)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(times[len(times)/2].Seconds()*1000, "median-ms")
	b.ReportMetric(times[len(times)*9/10].Seconds()*1000, "p90-ms")
}
