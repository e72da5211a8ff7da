package jobstest_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

func TestWorkerMovesOnButTheAcknowledgementWaitsForTheSave(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		for range 10 { // quick jobs make the consumer prefetch
			b.insert(Export.New("", ""), 0)
		}
		b.insert(Export.New("stuck", ""), 0)
		stuck := b.insert(Export.New("stuck", ""), 0)
		for range 2 { // these can overtake them
			b.insert(Export.New("", ""), 0)
		}
		next := b.insert(Export.New("", ""), 0)
		b.exec(`CREATE TRIGGER refuse BEFORE UPDATE ON rheo_jobs WHEN new.job_key = 'stuck' AND new.status = 'succeeded'
			BEGIN SELECT RAISE(ABORT, 'refused'); END`)
		var runs atomic.Int64
		b.runWork(func(context.Context, *rheo.Delivery, string) error {
			runs.Add(1)
			return nil
		}, &rheo.ConsumerOptions{Concurrency: 2})
		passTime(2 * time.Minute)
		expect(b.t, b.describe(stuck)+", "+b.describe(next), "running/1, succeeded/1")
		b.awaitGroup("2 unfinished, 0 dead")
		b.exec("DROP TRIGGER refuse")
		b.awaitGroup("0 unfinished, 0 dead")
		expect(b.t, fmt.Sprint(b.describe(stuck), " ", runs.Load()), "succeeded/1 15")
	})
}

func TestSingleWorkerFinishesEachJobBeforeTheNext(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		previous := b.insert(Export.New("", ""), 0)
		for range 100 {
			previous = b.insert(Export.New("", previous), 0)
		}
		_, err := b.NewConsumer(rheo.Route(b.handle(Export, func(_ context.Context, _ *rheo.Delivery, previous string) error {
			if previous != "" {
				expect(b.t, b.describe(previous), "succeeded/1")
			}
			return nil
		}, rheo.Policy{})), &rheo.ConsumerOptions{Concurrency: 1}).Drain(b.t.Context())
		must(b.t, err)
	})
}
