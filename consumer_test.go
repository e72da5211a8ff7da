package rheo_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestRunAllShutsDownGracefully(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]error{"cancelled": nil, "a group is deleted": rheo.ErrNotFound} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := &rollout{t: t, store: memstore.New(nil)}
				billing := r.ensure(rheo.GroupConfig{}, rheo.Options{})
				orders := rheo.New(r.store, nil).Stream("orders")
				mail, err := orders.EnsureGroup(t.Context(), "mail", nil)
				r.must(mail, err)
				r.must(orders.Append(t.Context(), attended.New("alice", 1)))
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				bill := func(ctx context.Context, _ *rheo.Delivery) error {
					if want == nil {
						cancel()
					} else if err := mail.Delete(ctx); err != nil {
						t.Error(err)
					}
					time.Sleep(15 * time.Second)
					return ctx.Err()
				}

				err = rheo.RunAll(ctx, rheo.NewConsumer(billing, bill, nil), rheo.NewConsumer(mail, rheo.HandleJSON(ignoreNumber), nil))
				if !errors.Is(err, want) {
					t.Fatalf("RunAll returned %v, want %v", err, want)
				}
				if err != nil && (!strings.Contains(err.Error(), `"mail"`) || strings.Contains(err.Error(), "billing")) {
					t.Errorf("the error should name only the group that failed: %v", err)
				}
				info, err := billing.Info(t.Context())
				r.must(info, err)
				if info.Unfinished != 0 {
					t.Error("RunAll did not let the running handler finish its event")
				}
			})
		})
	}
}

func TestRunAllWithoutConsumers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		if err := rheo.RunAll(t.Context(), nil); !errors.Is(err, rheo.ErrInvalid) {
			t.Errorf("with a nil consumer, RunAll returned %v, want ErrInvalid", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := rheo.RunAll(ctx); err != nil || ctx.Err() == nil {
			t.Errorf("RunAll returned %v when the context's error was %v, want nil after it is cancelled", err, ctx.Err())
		}
	})
}

func TestJSONOfHealthHasItsError(t *testing.T) {
	t.Parallel()
	group := rheo.New(memstore.New(nil), nil).Stream("orders").Group("billing")
	health := rheo.NewConsumer(group, nil, nil).Health()
	text := string(rheo.JSON(health))
	if !strings.Contains(text, `"error":`+string(rheo.JSON(health.Err.Error()))) {
		t.Errorf("%s lacks the error %q", text, health.Err)
	}
}

func TestIsFailure(t *testing.T) {
	t.Parallel()
	broken := errors.New("release") // the text must not matter
	for want, results := range map[bool][]error{
		false: {nil, rheo.Release(0), rheo.Throttle(1), rheo.ThrottleGroup(1), rheo.Continue("page 2"), rheo.BatchErrors{nil, rheo.Release(0)}},
		true: {
			broken, context.Canceled, rheo.Reject(broken), rheo.RetryAfter(1, broken), rheo.Reject(rheo.Release(0)), rheo.Continue("\x00"),
			rheo.BatchErrors{rheo.Release(0), broken},
		},
	} {
		for i, err := range results {
			if rheo.IsFailure(err) != want || err != nil && rheo.IsFailure(fmt.Errorf("wrapped: %w", err)) != want {
				t.Errorf("result %d (%v): want %t, whether it is wrapped or not", i, err, want)
			}
		}
	}
}

func TestPolicyInRheotest(t *testing.T) {
	t.Parallel()
	job := rheo.NewType[int]("job")
	for _, test := range []struct {
		options  rheotest.Options
		want     string
		notified int
	}{
		{rheotest.Options{Attempt: 2}, "retry: handler panicked: boom", 0},
		{rheotest.Options{Attempt: 3}, "reject: handler panicked: boom", 1},
		{rheotest.Options{Attempt: 3, Interruption: rheotest.TimedOut}, "timed out, reject: handler panicked: boom", 1},
		{rheotest.Options{Attempt: 3, Interruption: rheotest.Stopped}, "stopped, release", 0},
		{rheotest.Options{Attempt: 3, Interruption: rheotest.LeaseLost}, "lease lost", 0},
		{rheotest.Options{Attempt: 3, Interruption: rheotest.GivenUp}, "given up", 0},
	} {
		notified := 0
		policy := rheo.Policy{MaxAttempts: 3, OnLastFailure: func(ctx context.Context, _ *rheo.Delivery, _ error) error {
			notified++
			return ctx.Err()
		}}
		handler := rheo.Route(job.Handle(func(context.Context, *rheo.Delivery, int) error { panic("boom") }).With(policy))
		result := rheotest.HandleWith(t, handler, job.New("", 1), &test.options)
		got, _, _ := strings.Cut(result.String(), "\n")
		if got != test.want || notified != test.notified || !result.Panicked {
			t.Errorf("%+v: got %q with %d notices and Panicked %t, want %q with %d", test.options, got, notified, result.Panicked, test.want, test.notified)
		}
	}
}

func TestPolicyWithoutConsumer(t *testing.T) {
	t.Parallel()
	older := rheo.NewType[int]("job")
	job := rheo.NewType[int]("job.v2", rheo.Upgrade(older, keepNumber))
	broken := errors.New("broken")
	var reported []error
	policy := rheo.Policy{MaxAttempts: 2, Timeout: 1 << 60, OnLastFailure: func(_ context.Context, _ *rheo.Delivery, err error) error {
		reported = append(reported, err)
		return nil
	}}
	handler := rheo.Route(job.Handle(func(context.Context, *rheo.Delivery, int) error { return broken }).With(policy))
	for attempt := 1; attempt <= 2; attempt++ {
		err := handler(t.Context(), &rheo.Delivery{Event: older.New("", 1), Attempt: attempt})
		if !errors.Is(err, broken) || len(reported) != attempt-1 {
			t.Errorf("attempt %d returned %v, and OnLastFailure has received %v", attempt, err, reported)
		}
	}
}
