package jobstest_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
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

func TestSuccessIsSavedWhateverTheMiddlewareDoes(t *testing.T) {
	type middleware func(ctx context.Context, d *rheo.Delivery, next rheo.Handler) error
	onDatabases(t, []string{"sqlite"}, func(b *testbed) {
		for name, wrap := range map[string]middleware{
			"fails": func(ctx context.Context, d *rheo.Delivery, next rheo.Handler) error {
				if err := next(ctx, d); err != nil || d.Attempt > 1 {
					return err
				}
				return errBusy
			},
			"panics": func(ctx context.Context, d *rheo.Delivery, next rheo.Handler) error {
				if err := next(ctx, d); err != nil || d.Attempt > 1 {
					return err
				}
				panic(errBusy)
			},
			"repeats": func(ctx context.Context, d *rheo.Delivery, next rheo.Handler) error {
				_ = next(ctx, d)
				return next(ctx, d)
			},
			"cancels": func(ctx context.Context, d *rheo.Delivery, next rheo.Handler) error {
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				return next(ctx, d)
			},
		} {
			var runs atomic.Int64
			handler := rheo.Route(b.handle(Export, func(ctx context.Context, _ *rheo.Delivery, _ string) error {
				runs.Add(1)
				jobs.SetResult(ctx, "done")
				return nil
			}, rheo.Policy{}))
			id := b.insert(Export.New("", ""), 0)
			stop := b.run(b.app, func(ctx context.Context, d *rheo.Delivery) error { return wrap(ctx, d, handler) }, nil)
			b.awaitGroup("0 unfinished, 0 dead")
			stop()
			expect(b.t, fmt.Sprint(name, ": ", b.describe(id), " ", b.get(id).Result, " ", runs.Load()), name+": succeeded/1 done 1")
		}
	})
}

func TestHandlerThatOutlastsItsMiddlewareSavesItself(t *testing.T) {
	onDatabases(t, []string{"sqlite"}, func(b *testbed) {
		started := make(chan struct{})
		mayEnd := make(chan struct{})
		ended := make(chan error, 1)
		handler := rheo.Route(b.handle(Export, func(context.Context, *rheo.Delivery, string) error {
			close(started)
			<-mayEnd
			return nil
		}, rheo.Policy{}))
		id := b.insert(Export.New("", ""), 0)
		_, err := b.NewConsumer(func(ctx context.Context, d *rheo.Delivery) error {
			go func() { ended <- handler(context.WithoutCancel(ctx), d) }()
			<-started
			return rheo.Release(patience)
		}, nil).Drain(b.t.Context())
		must(b.t, err)
		close(mayEnd)
		must(b.t, receive(b.t, ended))
		expect(b.t, b.describe(id), "succeeded/1")
	})
}

func TestMiddlewareSeesTheSuccess(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		handler := rheo.Route(b.handle(Export, succeed, rheo.Policy{}))
		for name, read := range map[string]func(ctx context.Context, id string) jobs.Status{
			"Get": func(ctx context.Context, id string) jobs.Status {
				job, _ := b.Get(ctx, id)
				return job.Status
			},
			"Admin": func(ctx context.Context, id string) jobs.Status {
				record, _ := b.admin().Get(ctx, id)
				return record.Status
			},
			"another context": func(_ context.Context, id string) jobs.Status {
				passTime(10 * time.Millisecond)
				return b.get(id).Status
			},
		} {
			b.insert(Export.New("", ""), 0)
			var seen jobs.Status
			_, err := b.NewConsumer(func(ctx context.Context, d *rheo.Delivery) error {
				err := handler(ctx, d)
				seen = read(ctx, d.ID)
				return err
			}, nil).Drain(b.t.Context())
			must(b.t, err)
			expect(b.t, name+": "+string(seen), name+": succeeded")
		}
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
