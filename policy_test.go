package rheo_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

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

func TestRheotestKnowsTheLastAttemptOfAPolicy(t *testing.T) {
	job := rheo.NewType[int]("job")
	fail := job.Handle(func(context.Context, *rheo.Delivery, int) error { return errors.New("down") })
	handler := rheo.Route(fail.With(rheo.Policy{MaxAttempts: 40}))
	for attempt, want := range map[int]string{30: "retry: down", 40: "reject: down"} {
		result := rheotest.HandleWith(t, handler, job.New("", 1), &rheotest.Options{Attempt: attempt})
		if result.String() != want || result.IsLastAttempt != (attempt == 40) {
			t.Errorf("attempt %d: got %q, and IsLastAttempt is %t", attempt, result, result.IsLastAttempt)
		}
	}
}
