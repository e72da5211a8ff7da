package consumertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// When HandlerTimeout is over, the context of the handler ends. An error that the handler returns then counts as an attempt, and its
// reason names the timeout.
func TestHandlerTimeout(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		result  func(ctx context.Context) error
		settled string
		reason  string
	}{
		"error of the context": {
			func(ctx context.Context) error { return fmt.Errorf("bill: %w", ctx.Err()) },
			"retry e", "the handler has worked longer than its HandlerTimeout of 15m0s: bill: context canceled",
		},
		"cause of the context, as from net/http": {
			func(ctx context.Context) error { return fmt.Errorf("post: %w", context.Cause(ctx)) },
			"retry e", "post: the handler has worked longer than its HandlerTimeout of 15m0s",
		},
		"own error": {
			func(context.Context) error { return errHandler },
			"retry e", "the handler has worked longer than its HandlerTimeout of 15m0s: error of the handler",
		},
		"finished after all": {func(context.Context) error { return nil }, "acknowledge e", ""},
		"rejected":           {func(context.Context) error { return rheo.Reject(errHandler) }, "reject e", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withGroup(t, func(b *testbed) {
				b.append("e")
				seen := newCalls()
				var lastError string
				run := b.start(seen.of(func(ctx context.Context, d *rheo.Delivery) error {
					if d.Attempt > 1 {
						lastError = d.LastError
						return nil
					}
					start := time.Now()
					<-ctx.Done()
					if time.Since(start) != 15*time.Minute || !errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
						b.t.Errorf("the context ended after %v with %v", time.Since(start), context.Cause(ctx))
					}
					time.Sleep(9 * time.Second)
					return test.result(ctx)
				}), nil)
				time.Sleep(16 * time.Minute)
				run.stop()
				if settled := b.settlements(); settled[0] != test.settled || lastError != test.reason {
					b.t.Errorf("settled %v, last error %q", settled, lastError)
				}
				b.expectLag(0)
			})
		})
	}
}

// ignoreContext is a handler that works for an hour if it gets an event whose ID begins with "hang", and ignores its context.
func ignoreContext(_ context.Context, d *rheo.Delivery) error {
	if strings.HasPrefix(d.ID, "hang") && d.Attempt == 1 {
		time.Sleep(time.Hour)
	}
	return nil
}

// If a handler ignores its context, its event is tried again 10 seconds later, and other events are handled meanwhile. The log names
// the event.
func TestHangingHandler(t *testing.T) {
	t.Parallel()
	for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingPartition} {
		withConfig(t, 1, rheo.GroupConfig{Ordering: ordering}, func(b *testbed) {
			b.append("hang1", "e1", "hang2", "e2", "hang3", "e3")
			seen := newCalls()
			run := b.start(seen.of(ignoreContext), &rheo.ConsumerOptions{Concurrency: 1, HandlerTimeout: time.Minute})
			time.Sleep(69 * time.Second)
			expectEqual(b.t, "handled in the first minute", seen.events(), []string{"hang1/1"})
			if renewed := b.info().InFlight; renewed == 0 {
				b.t.Error("the lease of a handler that still may return was not renewed")
			}
			time.Sleep(3 * time.Minute)
			b.expectLag(0)
			if n := len(seen.events()); n != 9 || seen.mostAtOnce() != 4 {
				b.t.Errorf("%s: handled %v, %d at once", ordering, seen.events(), seen.mostAtOnce())
			}
			hint := "a handler is still running 10s after its HandlerTimeout, so its events are retried; make it return when its context is canceled: "
			expectEqual(b.t, "logged", b.logs.at(slog.LevelError, "events"), []string{hint + "[hang1]", hint + "[hang2]", hint + "[hang3]"})
			expectEqual(b.t, "working", b.logs.at(slog.LevelError, "working")[:1], []string{hint + "1m10s"})
			b.append(numbered("f", 10)...)
			time.Sleep(2 * time.Hour) // the handlers return
			b.append(numbered("g", 10)...)
			synctest.Wait()
			run.stop()
			b.expectLag(0)
			if n := len(seen.events()); n != 29 || seen.mostAtOnce() != 4 {
				b.t.Errorf("%s: handled %v, %d at once", ordering, seen.events(), seen.mostAtOnce())
			}
		})
	}
}

// A batch whose handler ignores its context is tried again, too.
func TestHangingBatchHandler(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append(numbered("e", 30)...)
		seen := newBatchCalls()
		run := b.startBatches(seen.of(func(_ context.Context, batch []*rheo.Delivery) error {
			if batch[0].ID == "e1" && batch[0].Attempt == 1 {
				time.Sleep(time.Hour)
			}
			return nil
		}), &rheo.ConsumerOptions{Concurrency: 1, BatchSize: 10, HandlerTimeout: time.Minute})
		time.Sleep(3 * time.Minute)
		b.expectLag(0)
		expectEqual(b.t, "the first batches", seen.list()[:2], []string{
			"e1,e2,e3,e4,e5,e6,e7,e8,e9,e10 after 0s", "e11,e12,e13,e14,e15,e16,e17,e18,e19,e20 after 1m10s",
		})
		if n := b.logs.at(slog.LevelError, "count"); len(n) != 1 || !strings.HasSuffix(n[0], ": 10") {
			b.t.Errorf("logged %v", n)
		}
		run.stop()
		time.Sleep(time.Hour)
	})
}

// The events behind one whose handler hangs go on after it, although other handlers are free.
func TestEventsBehindHangingHandler(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, inOrder, func(b *testbed) {
		run := b.startFast(ignoreContext, &rheo.ConsumerOptions{HandlerTimeout: time.Minute})
		b.append("hang", "e1", "e2", "e3", "e4", "e5")
		time.Sleep(3 * time.Minute)
		b.expectLag(0)
		run.stop()
		time.Sleep(time.Hour)
	})
}

// A handler needs 10 minutes, and the process is replaced 70 times before it gets them. That costs the event no attempt, whether the
// handler returns when its context ends or not, and for each kind of error.
func TestDeploysCostNoAttempt(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	wait := func(ctx context.Context, most time.Duration) error {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(most):
			return nil
		}
	}
	for name, handler := range map[string]rheo.Handler{
		"returns the error of the context": func(ctx context.Context, _ *rheo.Delivery) error { return wait(ctx, 10*time.Minute) },
		"wraps the error": func(ctx context.Context, _ *rheo.Delivery) error {
			if err := wait(ctx, 10*time.Minute); err != nil {
				return rheo.RetryAfter(time.Hour, fmt.Errorf("bill: %w", err))
			}
			return nil
		},
		"returns its own error": func(ctx context.Context, _ *rheo.Delivery) error {
			if wait(ctx, 10*time.Minute) != nil {
				return rheo.Reject(errHandler)
			}
			return nil
		},
		"panics": func(ctx context.Context, _ *rheo.Delivery) error {
			if err := wait(ctx, 10*time.Minute); err != nil {
				panic(err)
			}
			return nil
		},
		"ignores its context": func(context.Context, *rheo.Delivery) error {
			time.Sleep(10 * time.Minute)
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
				b.append("e")
				seen := newCalls()
				for range 70 {
					run := b.startAnother(seen.of(handler), nil)
					time.Sleep(time.Minute)
					start := time.Now()
					run.stop()
					if took := time.Since(start); took > 28*time.Second {
						b.t.Errorf("Run returned after %v", took)
					}
					if info := b.info(); info.InFlight != 0 {
						b.t.Errorf("after the stop: %+v", info)
					}
				}
				run := b.startAnother(seen.of(handler), nil)
				time.Sleep(11 * time.Minute)
				run.stop()
				b.expectLag(0)
				expectEqual(b.t, "dead letters", b.deadLetters(), nil)
				if all := seen.list(); len(all) != 71 || all[70].attempt != 1 {
					b.t.Errorf("%d calls, the last one on attempt %d", len(all), all[len(all)-1].attempt)
				}
			})
		})
	}
}

// A handler that fails while the consumer stops, but before its context ends, has failed like any other. If it fails because the rest of
// the program stops, too, the attempt does not count.
func TestFailureWhileStopping(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		program, stopProgram := context.WithCancel(b.t.Context())
		b.append("failed", "stopped")
		run := b.start(func(_ context.Context, d *rheo.Delivery) error {
			<-program.Done()
			if d.ID == "failed" {
				return errHandler
			}
			return fmt.Errorf("bill: %w", program.Err())
		}, nil)
		synctest.Wait()
		run.cancel()
		synctest.Wait()
		stopProgram()
		run.stop()
		expectEqual(b.t, "settled", sorted(b.settlements()), []string{"release stopped", "retry failed"})
	})
}

// The log names the handler that keeps a process from stopping.
func TestStopLogsHangingHandlers(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("hang1", "hang2", "e")
		run := b.start(ignoreContext, nil)
		time.Sleep(time.Second)
		start := time.Now()
		run.stop()
		if took := time.Since(start); took != 23*time.Second || run.inFlight() != 0 {
			b.t.Errorf("Run returned after %v, %d in flight", took, run.inFlight())
		}
		lines := b.logs.at(slog.LevelError, "events")
		if len(lines) != 1 || !strings.Contains(lines[0], "hang1") || !strings.Contains(lines[0], "hang2") {
			b.t.Errorf("logged %v", lines)
		}
		if again := b.fetch(3); len(again) != 0 {
			b.t.Errorf("the events come again at once, while their old process may still run: %v", idsOf(again))
		}
		time.Sleep(5 * time.Second)
		if again := b.fetch(3); len(again) != 2 || again[0].Attempt != 1 {
			b.t.Errorf("after 5 s: %v", idsOf(again))
		}
		time.Sleep(time.Hour)
	})
}
