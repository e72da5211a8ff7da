package consumertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

var errHandler = errors.New("error of the handler")

// TestOutcomes tests what happens to an event for each result of its handler.
func TestOutcomes(t *testing.T) {
	t.Parallel()
	inOneSecond := [2]time.Duration{750 * time.Millisecond, 1002 * time.Millisecond}
	const nilPointer = "handler panicked: runtime error: invalid memory address or nil pointer dereference"
	tests := []struct {
		name      string
		first     func() error // the result of the first attempt; the second finishes the event
		settled   string       // the first time
		again     [2]time.Duration
		attempt   int // when the event comes again; 0 if it does not
		dead      []string
		lastError string
	}{
		{
			name: "nil", first: func() error { return nil },
			settled: "acknowledge e",
		}, {
			name: "error", first: func() error { return errHandler },
			settled: "retry e", again: inOneSecond, attempt: 2, lastError: "error of the handler",
		}, {
			name: "reject", first: func() error { return rheo.Reject(errHandler) },
			settled: "reject e", dead: []string{"e: error of the handler"},
		}, {
			name: "wrapped reject", first: func() error { return fmt.Errorf("line 7: %w", rheo.Reject(errHandler)) },
			settled: "reject e", dead: []string{"e: line 7: error of the handler"},
		}, {
			name: "reject nil", first: func() error { return rheo.Reject(nil) },
			settled: "acknowledge e",
		}, {
			name: "retry after", first: func() error { return rheo.RetryAfter(1234*time.Millisecond, errHandler) },
			settled: "retry e", again: [2]time.Duration{1234 * time.Millisecond, 1236 * time.Millisecond},
			attempt: 2, lastError: "error of the handler",
		}, {
			name: "wrapped retry after",
			first: func() error {
				return fmt.Errorf("%w", errors.Join(errHandler, rheo.RetryAfter(50*time.Millisecond, errors.New("busy"))))
			},
			settled: "retry e", again: [2]time.Duration{50 * time.Millisecond, 52 * time.Millisecond},
			attempt: 2, lastError: "error of the handler\nbusy",
		}, {
			name: "retry nil", first: func() error { return rheo.RetryAfter(time.Hour, nil) },
			settled: "acknowledge e",
		}, {
			name: "retry at once", first: func() error { return rheo.RetryAfter(0, errHandler) },
			settled: "retry e", again: atOnce, attempt: 2, lastError: "error of the handler",
		}, {
			name: "retry before now", first: func() error { return rheo.RetryAfter(-time.Hour, errHandler) },
			settled: "retry e", again: atOnce, attempt: 2, lastError: "error of the handler",
		}, {
			name: "release", first: func() error { return rheo.Release(0) },
			settled: "release e", again: atOnce, attempt: 1,
		}, {
			name: "release with a delay", first: func() error { return rheo.Release(time.Minute / 2) },
			settled: "release e", again: [2]time.Duration{time.Minute / 2, time.Minute/2 + 2*time.Millisecond}, attempt: 1,
		}, {
			name: "wrapped release", first: func() error { return fmt.Errorf("not now: %w", rheo.Release(0)) },
			settled: "release e", again: atOnce, attempt: 1,
		}, {
			name: "panic", first: func() error { panic("went wrong") },
			settled: "retry e", again: inOneSecond, attempt: 2, lastError: "handler panicked: went wrong",
		}, {
			name: "panic with an error", first: func() error { panic(rheo.Reject(errHandler)) },
			settled: "retry e", again: inOneSecond, attempt: 2, lastError: "handler panicked: error of the handler",
		}, {
			name: "error that is a nil pointer", first: func() error { return (*fragileError)(nil) },
			settled: "retry e", again: inOneSecond, attempt: 2, lastError: nilPointer,
		}, {
			name: "rejected nil pointer", first: func() error { return rheo.Reject((*fragileError)(nil)) },
			settled: "retry e", again: inOneSecond, attempt: 2, lastError: nilPointer,
		},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			withGroup(t, func(b *testbed) {
				b.timing.PollInterval = time.Hour // an event that comes again in time has not waited for a poll
				b.append("e")
				seen := newCalls()
				var lastError string
				run := b.start(seen.of(func(_ context.Context, d *rheo.Delivery) error {
					if len(seen.list()) > 1 {
						lastError, _, _ = strings.Cut(d.LastError, "\nconsumertest.") // a stack may follow
						return nil
					}
					return test.first()
				}), nil)
				b.pass(time.Minute)
				run.stop()

				settled := []string{test.settled}
				if test.attempt > 0 {
					settled = append(settled, "acknowledge e")
				}
				expectEqual(b.t, "settled", b.settlements(), settled)
				expectEqual(b.t, "dead letters", b.deadLetters(), test.dead)
				b.expectLag(0)
				all := seen.list()
				switch again := test.attempt > 0; {
				case again != (len(all) == 2) || len(all) > 2:
					b.t.Fatalf("handled %v", all)
				case again && (all[1].attempt != test.attempt || !isWithin(all[1].at, test.again[0], test.again[1])):
					b.t.Errorf("handled %v, want attempt %d after %v", all, test.attempt, test.again)
				}
				if lastError != test.lastError {
					b.t.Errorf("last error %q, want %q", lastError, test.lastError)
				}
			})
		})
	}
}

func TestOutcomeErrorsWrapTheirCause(t *testing.T) {
	t.Parallel()
	for _, err := range []error{rheo.Reject(errHandler), rheo.RetryAfter(1, errHandler)} {
		if !errors.Is(err, errHandler) || err.Error() != errHandler.Error() {
			t.Errorf("%v", err)
		}
	}
	if got := rheo.Release(0).Error(); got != "release" {
		t.Errorf("Release: %q", got)
	}
}

// fragileError is an error whose method panics if it is nil.
type fragileError struct{ text string }

func (e *fragileError) Error() string { return e.text }

func TestPanicIsLogged(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("e")
		run := b.start(func(context.Context, *rheo.Delivery) error { panic("went wrong") }, nil)
		b.pass(time.Millisecond)
		run.stop()
		expectEqual(b.t, "errors logged", b.logs.at(slog.LevelError, "event"), []string{"handler panicked: went wrong: e"})
		if stack := b.logs.at(slog.LevelError, "stack"); !strings.Contains(stack[0], "TestPanicIsLogged") {
			b.t.Errorf("the stack does not show the handler: %s", stack)
		}
	})
}

func TestLongPanicIsCut(t *testing.T) {
	t.Parallel()
	text := strings.Repeat("é", 100*store.MaxReasonBytes)
	job := rheo.NewType[int]("job")
	withPolicy := func(policy rheo.Policy) rheo.Handler {
		return rheo.Route(job.Handle(func(context.Context, *rheo.Delivery, int) error {
			if policy.OnLastFailure != nil {
				return errHandler
			}
			panic(text)
		}).With(policy))
	}
	lastFailure := func(hook func(context.Context, *rheo.Delivery, error) error) rheo.Handler {
		return withPolicy(rheo.Policy{MaxAttempts: 1, OnLastFailure: hook})
	}
	for name, handler := range map[string]rheo.Handler{
		"handler":        func(context.Context, *rheo.Delivery) error { panic(text) },
		"under a policy": withPolicy(rheo.Policy{MaxAttempts: 1}),
		"hook panics":    lastFailure(func(context.Context, *rheo.Delivery, error) error { panic(text) }),
		"hook fails":     lastFailure(func(context.Context, *rheo.Delivery, error) error { return errors.New(text) }),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withGroup(t, func(b *testbed) {
				_, err := b.direct.Stream().Append(b.t.Context(), job.New("", 1))
				b.must(err)
				run := b.start(handler, nil)
				b.pass(time.Millisecond)
				run.stop()
				logged := strings.Join(b.logs.at(slog.LevelError, "error"), "\n")
				if !strings.Contains(logged, "éé") || len(logged) > 3*store.MaxReasonBytes || !utf8.ValidString(logged) {
					b.t.Errorf("%d bytes were logged: %.100q", len(logged), logged)
				}
			})
		})
	}
}

func panicInHandler(context.Context, *rheo.Delivery) error { panic("went wrong") }

// The stack in a dead letter begins in the handler, and has no frame of Rheo.
func TestStoredStackBeginsInHandler(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
		b.append("e")
		run := b.start(panicInHandler, nil)
		b.pass(time.Millisecond)
		run.stop()
		var frames []string
		for letter, err := range b.direct.DeadLetters(b.t.Context(), rheo.Filter{}) {
			b.must(err)
			for _, line := range strings.Split(letter.Reason, "\n")[1:] {
				function, _, _ := strings.Cut(line, " ")
				frames = append(frames, function)
			}
		}
		expectEqual(b.t, "frames", frames, []string{"consumertest.panicInHandler"})
	})
}

// The delay doubles with each attempt. The last attempt makes the event a dead letter, and the log says so.
func TestRetryDelays(t *testing.T) {
	t.Parallel()
	config := rheo.GroupConfig{MaxAttempts: 6, MinRetryDelay: time.Second, MaxRetryDelay: 8 * time.Second}
	withConfig(t, 1, config, func(b *testbed) {
		b.append("e")
		seen := newCalls()
		run := b.start(seen.of(func(context.Context, *rheo.Delivery) error { return errHandler }), nil)
		b.pass(2 * time.Minute)
		run.stop()
		expectEqual(b.t, "handled", seen.events(), []string{"e/1", "e/2", "e/3", "e/4", "e/5", "e/6"})
		for i, seconds := range []int{1, 2, 4, 8, 8} {
			all, whole := seen.list(), time.Duration(seconds)*time.Second
			if wait := all[i+1].at - all[i].at; !isWithin(wait, whole*3/4, whole+2*time.Millisecond) {
				b.t.Errorf("waited %v after attempt %d, want up to a quarter less than %v", wait, i+1, whole)
			}
		}
		expectEqual(b.t, "dead letters", b.deadLetters(), []string{"e: error of the handler"})
		expectEqual(b.t, "warnings", b.logs.at(slog.LevelWarn, "reason"), []string{oneDead + "error of the handler"})
		expectEqual(b.t, "information", b.logs.at(slog.LevelInfo, "reason"), []string{oneFailed + "error of the handler"})
	})
}

// With the defaults, an event that always fails is retried for about 13 hours.
func TestDefaultRetries(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.timing.PollInterval = 24 * time.Hour
		b.append("e")
		seen := newCalls()
		run := b.start(seen.of(func(context.Context, *rheo.Delivery) error { return errHandler }), nil)
		b.pass(24 * time.Hour)
		run.stop()
		all := seen.list()
		if last := all[len(all)-1].at; len(all) != 25 || !isWithin(last, 10*time.Hour, 14*time.Hour) || len(b.deadLetters()) != 1 {
			b.t.Errorf("%d attempts in %v, dead letters %v", len(all), last, b.deadLetters())
		}
	})
}

// If a retry becomes due during a fetch, it does not wait for the next poll.
func TestRetryDueDuringFetch(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.timing.PollInterval = time.Hour
		b.append("e")
		seen := newCalls()
		run := b.start(seen.of(func(_ context.Context, d *rheo.Delivery) error {
			if d.Attempt == 1 {
				b.slowFetch(200 * time.Millisecond)
				return rheo.RetryAfter(100*time.Millisecond, errHandler)
			}
			return nil
		}), nil)
		b.pass(time.Minute)
		run.stop()
		if all := seen.list(); len(all) != 2 || !isWithin(all[1].at, 100*time.Millisecond, 500*time.Millisecond) {
			b.t.Errorf("handled %v", all)
		}
	})
}

// A handler may change its delivery. That does not affect how the event is settled.
func TestHandlerChangesItsDelivery(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.timing.LeaseDuration = time.Second
		b.append(numbered("e", 4)...)
		run := b.start(func(_ context.Context, d *rheo.Delivery) error {
			d.Lease = store.Lease{ID: "another"}
			*d = rheo.Delivery{Group: "another"}
			b.pass(5 * time.Second)
			return nil
		}, nil)
		b.pass(time.Minute)
		run.stop()
		if lag := b.lag(); lag != 0 || len(b.settlements()) != 4 {
			b.t.Errorf("lag %d, settled %v", lag, b.settlements())
		}
	})
}
