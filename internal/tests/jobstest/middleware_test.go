package jobstest_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

type middleware func(ctx context.Context, d *rheo.Delivery, next rheo.Handler) error

func (m middleware) wrap(next rheo.Handler) rheo.Handler {
	return func(ctx context.Context, d *rheo.Delivery) error { return m(ctx, d, next) }
}

// afterFirstSuccess returns middleware that replaces the first attempt's success with the result of then.
func afterFirstSuccess(then func() error) middleware {
	return func(ctx context.Context, d *rheo.Delivery, next rheo.Handler) error {
		if err := next(ctx, d); err != nil || d.Attempt > 1 {
			return err
		}
		return then()
	}
}

func TestMiddlewareIsPartOfTheAttempt(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		for _, c := range []struct {
			name string
			wrap middleware
			want string
		}{
			{"fails", afterFirstSuccess(func() error { return errBusy }), "succeeded/2 done, 2 runs"},
			{"panics", afterFirstSuccess(func() error { panic(errBusy) }), "succeeded/2 done, 2 runs"},
			{"rejects", afterFirstSuccess(func() error { return rheo.Reject(errBusy) }), "failed/1 done, 1 runs"},
			{"repeats", func(ctx context.Context, d *rheo.Delivery, next rheo.Handler) error {
				_ = next(ctx, d)
				return next(ctx, d)
			}, "succeeded/1 done, 2 runs"},
			{"cancels", func(ctx context.Context, d *rheo.Delivery, next rheo.Handler) error {
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				return next(ctx, d)
			}, "succeeded/1 done, 1 runs"},
			{"answers itself", func(ctx context.Context, _ *rheo.Delivery, _ rheo.Handler) error {
				jobs.SetResult(ctx, "cached")
				return nil
			}, "succeeded/1 cached, 0 runs"},
		} {
			var runs atomic.Int64
			handler := rheo.Route(b.handle(Export, func(ctx context.Context, _ *rheo.Delivery, _ string) error {
				runs.Add(1)
				jobs.SetResult(ctx, "done")
				return nil
			}, rheo.Policy{}))
			id := b.insert(Export.New("", ""), 0)
			stop := b.run(b.app, c.wrap.wrap(handler), nil)
			waitFor(b.t, c.name+": "+c.want, func() string {
				return fmt.Sprintf("%s: %s %s, %d runs", c.name, b.describe(id), b.get(id).Result, runs.Load())
			})
			stop()
		}
	})
}

func TestFailingMiddlewareLeavesAJobTheHigherLimit(t *testing.T) {
	for _, c := range []struct{ ofGroup, ofPolicy int }{{2, 6}, {-1, 2}} {
		inFakeTime(t, func(b *testbed) {
			m := b.openMailer()
			group := m.configure("mail", &rheo.GroupConfig{MaxAttempts: c.ofGroup})
			var lookUp middleware = func(ctx context.Context, d *rheo.Delivery, next rheo.Handler) error {
				if d.Attempt == 2 || d.Attempt == 3 {
					return errBusy
				}
				return next(ctx, d)
			}
			failOnce := func(_ context.Context, d *rheo.Delivery, _ string) error {
				if d.Attempt == 1 {
					return errBusy
				}
				return nil
			}
			handler := rheo.Route(Export.Handle(failOnce).With(rheo.Policy{MaxAttempts: c.ofPolicy}))
			consumer := m.NewConsumer(lookUp.wrap(handler), &rheo.ConsumerOptions{IgnoreOutages: true})
			id := m.add(Export.New("", ""))
			for range 4 {
				_, err := consumer.Drain(b.t.Context())
				must(b.t, err)
				_, err = group.RetryNow(b.t.Context())
				must(b.t, err)
			}
			expect(b.t, m.summarize(id), "succeeded/4, 4 attempts")
		})
	}
}

func TestMiddlewareSeesRunningJobsAndNoCancelledOnes(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		b.cancel(b.insert(Export.New("cancelled", ""), 0))
		id := b.insert(Export.New("wanted", ""), 0)
		var seen []string
		var watch middleware = func(ctx context.Context, d *rheo.Delivery, next rheo.Handler) error {
			seen = append(seen, d.Key, b.describe(d.ID))
			err := next(ctx, d)
			seen = append(seen, b.describe(d.ID))
			return err
		}
		_, err := b.NewConsumer(watch.wrap(rheo.Route(b.handle(Export, succeed, rheo.Policy{}))), nil).Drain(b.t.Context())
		must(b.t, err)
		expect(b.t, fmt.Sprint(seen, " ", b.describe(id)), "[wanted running/1 running/1] succeeded/1")
	})
}

func TestHandlerThatOutlastsItsMiddlewareChangesNothing(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		for _, late := range []error{nil, rheo.Reject(errBusy)} {
			mayEnd := make(chan struct{})
			ended := make(chan error, 1)
			notify := func(context.Context, *rheo.Delivery, error) error {
				b.t.Error("OnLastFailure was called for a job that will run again")
				return nil
			}
			handler := rheo.Route(b.handle(Export, func(context.Context, *rheo.Delivery, string) error {
				<-mayEnd
				return late
			}, rheo.Policy{OnLastFailure: notify}))
			id := b.insert(Export.New("", ""), 0)
			_, err := b.NewConsumer(func(ctx context.Context, d *rheo.Delivery) error {
				go func() { ended <- handler(context.WithoutCancel(ctx), d) }()
				return rheo.Release(patience)
			}, nil).Drain(b.t.Context())
			must(b.t, err)
			close(mayEnd)
			_ = receive(b.t, ended)
			expect(b.t, b.describe(id), "queued/1")
		}
	})
}
