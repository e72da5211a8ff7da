package bench

import (
	"context"
	"errors"
	"flag"
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

var failingEvents = flag.Int("failing", 200_000, "how many events fail in BenchmarkBehindFailing")

// BenchmarkBehindFailing starts a consumer with the default options behind a backlog of 1,000 keys that all fail. It reports the seconds until
// a healthy event at the end is handled. Then the keys recover, and it reports the seconds until the backlog is handled.
//
//	go test -run '^$' -bench 'BehindFailing/(postgres|redis)' -benchtime 1x
func BenchmarkBehindFailing(b *testing.B) {
	for _, s := range waitingStores {
		for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey} {
			b.Run(s.name+"/"+string(ordering), func(b *testing.B) {
				for b.Loop() {
					w := newWaitingRun(b, s.start(b), waitingScene{ordering: ordering})
					w.passFailing(*failingEvents)
				}
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

func (w *waitingRun) passFailing(events int) {
	for i := 0; i < events; i += store.MaxBatch {
		w.check(w.appendEvents(i, min(i+store.MaxBatch, events), func(i int) string { return strconv.Itoa(i % 1000) }))
	}
	w.check(w.appendEvents(0, 1, healthyKey))

	var hasRecovered atomic.Bool
	var failed, handled atomic.Int64
	reached, finished := make(chan struct{}), make(chan struct{})
	handle := func(_ context.Context, d *rheo.Delivery) error {
		switch {
		case d.Key == healthyKey(0):
			close(reached)
		case !hasRecovered.Load():
			failed.Add(1)
			return errors.New("the server is down")
		case handled.Add(1) == int64(events):
			close(finished)
		}
		return nil
	}
	ctx, stop := context.WithTimeout(w.Context(), 10*time.Minute)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	group := rheo.New(w.store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}).Stream(rheoStream).Group("with")
	running.Go(func() {
		if err := rheo.NewConsumer(group, handle, nil).Run(ctx); err != nil {
			w.Error(err)
		}
	})
	w.reportWait(ctx, reached, "s-to-healthy")
	w.ReportMetric(float64(failed.Load()), "failed-calls")
	hasRecovered.Store(true)
	w.reportWait(ctx, finished, "s-to-recover")
}

// reportWait reports the seconds until done is closed.
func (w *waitingRun) reportWait(ctx context.Context, done <-chan struct{}, unit string) {
	start := time.Now()
	select {
	case <-done:
		w.ReportMetric(time.Since(start).Seconds(), unit)
	case <-ctx.Done():
		w.Fatalf("%s: not within %v", unit, time.Since(start))
	}
}
