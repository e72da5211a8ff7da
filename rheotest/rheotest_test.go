package rheotest_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/rheotest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var errDown = errors.New("down")

func returnError(err error) rheo.Handler {
	return func(context.Context, *rheo.Delivery) error { return err }
}

func newGroup(tb testing.TB, config *rheo.GroupConfig, events ...rheo.Event) *rheo.Group {
	tb.Helper()
	orders := rheotest.New(tb, "orders").Stream("orders")
	config = cmp.Or(config, new(rheo.GroupConfig))
	config.Ordering = cmp.Or(config.Ordering, rheo.OrderingNone)
	group, err := orders.EnsureGroup(tb.Context(), "billing", config)
	if err != nil {
		tb.Fatal(err)
	}
	if _, err := orders.Append(tb.Context(), events...); err != nil {
		tb.Fatal(err)
	}
	return group
}

// directTx is a transaction that changes the store at once.
type directTx struct{}

func (directTx) Bind(s rheo.Store) (rheo.Store, error) { return s, nil }

// repeatingInbox has seen every event before.
type repeatingInbox struct{ directTx }

func (repeatingInbox) NoteEvents(context.Context, string, string, []observe.Event) ([]bool, error) {
	return []bool{true}, nil
}

func TestHandle(t *testing.T) {
	for _, test := range []struct {
		want    string
		handler rheo.Handler
	}{
		{"acknowledge", returnError(nil)},
		{"retry: down", returnError(errDown)},
		{"retry: context canceled", returnError(context.Canceled)},
		{"retry after 1h0m0s: down", returnError(rheo.RetryAfter(time.Hour, errDown))},
		{"reject: bill: down", returnError(fmt.Errorf("bill: %w", rheo.Reject(errDown)))},
		{"release", returnError(rheo.Release(0))},
		{"release after 1m0s", returnError(rheo.Release(time.Minute))},
		{"throttle key for 1m0s", returnError(rheo.Throttle(time.Minute))},
		{"throttle group for 1m0s", returnError(rheo.ThrottleGroup(time.Minute))},
		{"continue: page 2", returnError(rheo.Continue("page 2"))},
		{"retry: handler panicked: down", func(context.Context, *rheo.Delivery) error { panic(errDown) }},
		{"acknowledge", func(ctx context.Context, d *rheo.Delivery) error { return rheo.AckTx(ctx, repeatingInbox{}, d) }},
	} {
		synctest.Test(t, func(t *testing.T) {
			calls, start := 0, time.Now()
			result := rheotest.Handle(t, func(ctx context.Context, d *rheo.Delivery) error {
				calls++
				return test.handler(ctx, d)
			}, rheo.Event{Stream: "orders", Key: "alice"})
			if result.String() != test.want || result.Attempt != 1 || calls != 1 || time.Since(start) != 0 {
				t.Errorf("%q in attempt %d, after %d calls and %v; want %q at once", result, result.Attempt, calls, time.Since(start), test.want)
			}
			if e := result.Event; e.Stream != "orders" || e.Key != "alice" || e.ID == "" || e.Sequence != 1 {
				t.Errorf("the event is %+v", e)
			}
		})
	}
}

func TestConsumeUntilDeadLetter(t *testing.T) {
	tier.SlowWithRace(t)
	synctest.Test(t, func(t *testing.T) {
		group := newGroup(t, nil, rheo.Event{})
		results := rheotest.Consume(t, group, returnError(errDown))
		if len(results) != 25 || results[24].Attempt != 25 || !errors.Is(results[24].Err, errDown) {
			t.Errorf("results: %v", results)
		}
		if info, err := group.Info(t.Context()); err != nil || info.DeadLetters != 1 {
			t.Errorf("%d dead letters, error %v", info.DeadLetters, err)
		}
	})
}

func TestConsumeFollowsConfigOfGroup(t *testing.T) {
	for want, config := range map[string]*rheo.GroupConfig{
		"a1 b1 a2": nil,
		"a1 a2 b1": {Ordering: rheo.OrderingKey},
		"b1":       {Filter: rheo.Filter{IDs: []string{"b"}}},
		"":         {Filter: rheo.Filter{IDs: []string{"c"}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			group := newGroup(t, config, rheo.Event{ID: "a", Key: "alice"}, rheo.Event{ID: "b", Key: "alice"})
			var calls []string
			for _, r := range rheotest.Consume(t, group, func(_ context.Context, d *rheo.Delivery) error {
				if d.ID == "a" && d.Attempt == 1 {
					return errDown
				}
				return nil
			}) {
				calls = append(calls, fmt.Sprint(r.Event.ID, r.Attempt))
			}
			if got := strings.Join(calls, " "); got != want {
				t.Errorf("calls %q, want %q", got, want)
			}
		})
	}
}

func TestConsumeWaitsForHandlerAfterAckTx(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results := rheotest.Consume(t, newGroup(t, nil, rheo.Event{}), func(ctx context.Context, d *rheo.Delivery) error {
			defer time.Sleep(time.Second)
			return rheo.AckTx(ctx, directTx{}, d)
		})
		if got := fmt.Sprint(results); got != "[acknowledge]" {
			t.Errorf("results: %s", got)
		}
	})
}

// fatalRecorder keeps the message of Fatalf, and does not fail the test.
type fatalRecorder struct {
	testing.TB
	message string
}

func (r *fatalRecorder) Fatalf(format string, args ...any) {
	r.message = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestFailures(t *testing.T) {
	exit := func(context.Context, *rheo.Delivery) error { runtime.Goexit(); return nil }
	require := func(r *fatalRecorder, key string, events int) {
		stream := newGroup(r, nil, slices.Repeat([]rheo.Event{{Key: "alice"}}, events)...).Stream()
		rheotest.RequireAppended(r, stream, rheo.Filter{Keys: []string{key}})
	}
	for want, call := range map[string]func(*fatalRecorder){
		"stream name": func(r *fatalRecorder) { rheotest.New(r, "") },
		"invalid":     func(r *fatalRecorder) { rheotest.Handle(r, returnError(nil), rheo.Event{Payload: []byte("{")}) },
		"group does not exist": func(r *fatalRecorder) {
			rheotest.Consume(r, rheotest.New(r, "a").Stream("a").Group("b"), returnError(nil))
		},
		"stream does not exist": func(r *fatalRecorder) { rheotest.Events(r, rheotest.New(r).Stream("a"), rheo.Filter{}) },
		"after 10000 calls": func(r *fatalRecorder) {
			rheotest.Consume(r, newGroup(r, nil, rheo.Event{}), returnError(rheo.Release(0)))
		},
		"has ended its goroutine":   func(r *fatalRecorder) { rheotest.Consume(r, newGroup(r, nil, rheo.Event{}), exit) },
		"instead of t.Fatal":        func(r *fatalRecorder) { rheotest.Handle(r, exit, rheo.Event{}) },
		"The stream is empty":       func(r *fatalRecorder) { require(r, "alice", 0) },
		`key "alice", payload null`: func(r *fatalRecorder) { require(r, "bob", 1) },
		"their transaction commits": func(r *fatalRecorder) { require(r, "bob", 1) },
		"selects 2 events":          func(r *fatalRecorder) { require(r, "alice", 2) },
		"and 3 more":                func(r *fatalRecorder) { require(r, "bob", 23) },
	} {
		synctest.Test(t, func(t *testing.T) {
			recorder := &fatalRecorder{TB: t}
			var test sync.WaitGroup
			test.Go(func() { call(recorder) })
			test.Wait()
			if !strings.Contains(recorder.message, want) {
				t.Errorf("the test ends with %q, want %q", recorder.message, want)
			}
		})
	}
}

func TestHandleWithState(t *testing.T) {
	result := rheotest.HandleWith(t, func(_ context.Context, d *rheo.Delivery) error {
		return fmt.Errorf("%s, %s, %d", d.Progress, d.LastError, d.Attempt)
	}, rheo.Event{}, &rheotest.Options{Attempt: 25, LastError: "down", Progress: "page 2"})
	if result.String() != "retry: page 2, down, 25" || !result.IsLastAttempt {
		t.Errorf("got %q, and IsLastAttempt is %v", result, result.IsLastAttempt)
	}
	if result := rheotest.HandleWith(t, rheo.HandleTypes(nil), rheo.Event{}, &rheotest.Options{Attempt: 10}); result.Outcome != "reject" {
		t.Errorf("the tenth attempt at an unknown type: %q", result)
	}
}

func TestHandleWithInterruption(t *testing.T) {
	for _, test := range []struct {
		interruption rheotest.Interruption
		cause        error
		want         string
	}{
		{rheotest.GivenUp, rheo.ErrGivenUp, "given up"},
		{rheotest.LeaseLost, rheo.ErrStaleLease, "lease lost"},
		{rheotest.TimedOut, context.DeadlineExceeded, "timed out, retry: context canceled"},
		{rheotest.Stopped, rheo.ErrClosed, "stopped, release"},
	} {
		result := rheotest.HandleWith(t, func(ctx context.Context, d *rheo.Delivery) error {
			if cause := context.Cause(ctx); !errors.Is(cause, test.cause) {
				t.Errorf("%s: the cause is %v", test.interruption, cause)
			}
			if test.interruption == rheotest.GivenUp || test.interruption == rheotest.LeaseLost {
				if err := rheo.AckTx(t.Context(), directTx{}, d); !errors.Is(err, rheo.ErrStaleLease) {
					t.Errorf("%s: AckTx has returned %v", test.interruption, err)
				}
			}
			return ctx.Err()
		}, rheo.Event{}, &rheotest.Options{Interruption: test.interruption})
		if result.String() != test.want {
			t.Errorf("got %q, want %q", result, test.want)
		}
	}
}

// The consumer itself ends the context: first by its timeout, and then because the event is given up.
func TestConsumeReportsInterruptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group := newGroup(t, nil, rheo.Event{})
		results := rheotest.Consume(t, group, func(ctx context.Context, d *rheo.Delivery) error {
			if d.Attempt == 2 {
				if _, err := group.GiveUpInFlight(ctx, rheo.PendingEvent{Event: d.Event}); err != nil {
					t.Error(err)
				}
			}
			<-ctx.Done()
			return errDown
		})
		if got := fmt.Sprint(results); got != "[timed out, retry: down given up]" {
			t.Errorf("got %s", got)
		}
	})
}

func TestHandleBatchKeepsTheOrderOfEvents(t *testing.T) {
	rejectBob := func(_ context.Context, batch []*rheo.Delivery) error {
		errs := make(rheo.BatchErrors, len(batch))
		for i, d := range batch {
			if d.Key == "bob" {
				errs[i] = rheo.Reject(errDown)
			}
		}
		return errs
	}
	results := rheotest.HandleBatch(t, rejectBob, rheo.Event{Key: "ann"}, rheo.Event{Key: "bob"}, rheo.Event{Key: "ann"})
	if got := fmt.Sprint(results); got != "[acknowledge reject: down acknowledge]" {
		t.Errorf("got %s", got)
	}
}

func TestHandleBatch(t *testing.T) {
	results := rheotest.HandleBatch(t, func(context.Context, []*rheo.Delivery) error {
		return rheo.BatchErrors{nil, rheo.Reject(errDown), rheo.Throttle(time.Second)}
	}, make([]rheo.Event, 3)...)
	if got := fmt.Sprint(results); got != "[acknowledge reject: down throttle key for 1s]" {
		t.Errorf("got %s", got)
	}
}
