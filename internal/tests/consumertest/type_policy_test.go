package consumertest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/observe"
)

var (
	exportJob = rheo.NewType[int]("export")
	mailJob   = rheo.NewType[int]("mail")
	errJob    = errors.New("disk full")
)

func (b *testbed) appendJobs(kind *rheo.Type[int], ids ...string) {
	b.t.Helper()
	for _, id := range ids {
		event := kind.New("", 1)
		event.ID = id
		_, err := b.direct.Stream().Append(b.t.Context(), event)
		b.must(err)
	}
}

func withPolicy(policy rheo.Policy, handler rheo.Handler) rheo.Handler {
	return rheo.Route(exportJob.HandleWith(handler).With(policy))
}

func failJob(context.Context, *rheo.Delivery) error { return errJob }

func workUntilCancelled(ctx context.Context, _ *rheo.Delivery) error {
	<-ctx.Done()
	return ctx.Err()
}

// lastFailures records the calls of Policy.OnLastFailure as "e1: error".
type lastFailures struct {
	mu  sync.Mutex
	all []string
}

func (f *lastFailures) note(ctx context.Context, d *rheo.Delivery, err error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.all = append(f.all, fmt.Sprintf("%s: %v", d.ID, errors.Join(err, ctx.Err())))
	return nil
}

func (f *lastFailures) list() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.all)
}

// expectGivenUp checks that the dead letters and the calls of OnLastFailure are the same, and start as given.
func (b *testbed) expectGivenUp(f *lastFailures, starts ...string) {
	b.t.Helper()
	letters := sorted(b.deadLetters())
	expectEqual(b.t, "calls of OnLastFailure", sorted(f.list()), letters)
	if !slices.EqualFunc(letters, sorted(starts), strings.HasPrefix) {
		b.t.Errorf("dead letters: %q, want %q", letters, starts)
	}
}

func (b *testbed) policyWarnings() []string {
	return slices.DeleteFunc(b.logs.at(slog.LevelWarn, "type"), func(line string) bool { return !strings.HasPrefix(line, "Policy.") })
}

func TestTypePolicyCountsEachKindOfFailure(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for reason, handler := range map[string]rheo.Handler{
		"disk full": failJob,
		"busy":      func(context.Context, *rheo.Delivery) error { return rheo.RetryAfter(time.Minute, errors.New("busy")) },
		"handler panicked: boom\nconsumertest.TestTypePolicy":                           func(context.Context, *rheo.Delivery) error { panic("boom") },
		"the handler has worked longer than its Policy.Timeout of 5s: context canceled": workUntilCancelled,
		"the handler has worked longer than its Policy.Timeout of 5s: late": func(context.Context, *rheo.Delivery) error {
			passTime(time.Minute)
			return errors.New("late")
		},
	} {
		withGroup(t, func(b *testbed) {
			var failures lastFailures
			calls := newCalls()
			handler := withPolicy(rheo.Policy{MaxAttempts: 3, Timeout: 5 * time.Second, OnLastFailure: failures.note}, calls.of(handler))
			defer b.start(handler, nil).stop()
			defer b.startAnother(handler, nil).stop()
			b.appendJobs(exportJob, "e1")
			b.pass(10 * time.Minute)
			expectEqual(b.t, "calls", calls.events(), []string{"e1/1", "e1/2", "e1/3"})
			b.expectGivenUp(&failures, "e1: "+reason)
			expectEqual(b.t, "warnings", b.policyWarnings(), nil)
		})
	}
}

// reasonObserver records why each handler call has failed.
type reasonObserver struct {
	reasons []string
}

func (*reasonObserver) Start(ctx context.Context, _ observe.Operation) context.Context { return ctx }
func (*reasonObserver) Notice(context.Context, observe.Notice)                         {}

func (o *reasonObserver) End(_ context.Context, operation observe.Operation, result observe.Result) {
	if operation.Name == observe.OperationHandle {
		o.reasons = append(o.reasons, result.Reason)
	}
}

func TestTypePolicyStillReportsPanics(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		observer := &reasonObserver{}
		group := groupOf(b.newClient(&rheo.Options{Observer: observer}))
		r := b.run(rheo.NewConsumer(group, withPolicy(rheo.Policy{MaxAttempts: 3}, func(_ context.Context, d *rheo.Delivery) error {
			if d.Attempt == 2 {
				return errJob
			}
			panic("boom")
		}), nil))
		b.appendJobs(exportJob, "e1")
		b.waitUntilFinished()
		r.stop()
		expectEqual(t, "reasons", observer.reasons, []string{"panic", "error", "panic"})
		expectEqual(t, "errors", b.logs.at(slog.LevelError, ""), []string{"handler panicked: boom", "handler panicked: boom"})
	})
}

func TestTypePolicyLeavesOtherTypesAlone(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 3}, func(b *testbed) {
		calls := newCalls()
		export := exportJob.HandleWith(calls.of(failJob))
		_ = export.With(rheo.Policy{MaxAttempts: 1}) // returns a copy
		mail := mailJob.HandleWith(calls.of(failJob)).With(rheo.Policy{MaxAttempts: 1}).With(rheo.Policy{MaxAttempts: 2})
		others := rheo.OtherTypes(calls.of(failJob)).With(rheo.Policy{MaxAttempts: 1})
		defer b.start(rheo.Route(export, mail, others), nil).stop()
		b.appendJobs(exportJob, "e")
		b.appendJobs(mailJob, "m")
		b.append("o")
		b.pass(time.Minute)
		expectEqual(t, "calls", sorted(calls.events()), []string{"e/1", "e/2", "e/3", "m/1", "m/2", "o/1"})
	})
}

func TestTypePolicyWithSnoozesAndSteps(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		results := []error{
			rheo.Release(time.Second), rheo.Continue("1"), errJob, rheo.Throttle(time.Second), fmt.Errorf("wrapped: %w", rheo.Release(0)),
			rheo.ThrottleGroup(time.Second), rheo.Continue("2"), errJob,
		}
		var failures lastFailures
		var seen []string
		policy := rheo.Policy{MaxAttempts: 2, Timeout: 5 * time.Second, OnLastFailure: failures.note}
		policy.RetryDelay = func(int, error) time.Duration { return time.Second }
		defer b.start(withPolicy(policy, func(ctx context.Context, d *rheo.Delivery) error {
			b.pass(4 * time.Second) // each step has the whole timeout
			seen = append(seen, fmt.Sprint(d.Attempt, " ", d.Progress, " ", ctx.Err()))
			return results[len(seen)-1]
		}), nil).stop()
		b.appendJobs(exportJob, "e1")
		b.waitUntilFinished()
		expectEqual(t, "attempts and progress", seen,
			[]string{"1  <nil>", "1  <nil>", "1 1 <nil>", "2 1 <nil>", "2 1 <nil>", "2 1 <nil>", "2 1 <nil>", "2 2 <nil>"})
		b.expectGivenUp(&failures, "e1: disk full")
	})
}

func TestTypePolicyChoosesTheRetryDelay(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		calls := newCalls()
		policy := rheo.Policy{RetryDelay: func(attempt int, _ error) time.Duration { return time.Duration(attempt) * time.Minute }}
		defer b.start(withPolicy(policy, calls.of(func(_ context.Context, d *rheo.Delivery) error {
			if d.Attempt == 2 {
				panic("boom")
			}
			return map[int]error{1: errJob, 3: rheo.RetryAfter(time.Hour, errJob), 4: rheo.Reject(errJob)}[d.Attempt]
		})), nil).stop()
		b.appendJobs(exportJob, "e1")
		b.pass(2 * time.Hour)
		var times []time.Duration
		for _, c := range calls.list() {
			times = append(times, c.at.Round(time.Minute))
		}
		expectEqual(t, "times", times, []time.Duration{0, time.Minute, 3 * time.Minute, 63 * time.Minute})
		expectEqual(t, "dead letters", b.deadLetters(), []string{"e1: disk full"})
	})
}

func TestTypePolicyReportsRejectionAndEachRedrive(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		var failures lastFailures
		calls := newCalls()
		defer b.start(withPolicy(rheo.Policy{MaxAttempts: 3, OnLastFailure: failures.note}, calls.of(func(_ context.Context, d *rheo.Delivery) error {
			if d.Attempt == 2 {
				return rheo.Reject(errJob)
			}
			return errJob
		})), nil).stop()
		b.appendJobs(exportJob, "e1")
		b.pass(time.Minute)
		b.expectGivenUp(&failures, "e1: disk full")
		_, err := b.direct.RedriveAll(b.t.Context(), rheo.Filter{})
		b.must(err)
		b.pass(time.Minute)
		expectEqual(t, "calls", calls.events(), []string{"e1/1", "e1/2", "e1/1", "e1/2"})
		expectEqual(t, "calls of OnLastFailure", failures.list(), []string{"e1: disk full", "e1: disk full"})
	})
}

func TestTypePolicyWithinTheLimitsIsQuiet(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, groupAttempts := range []int{2, -1} {
		withConfig(t, 1, rheo.GroupConfig{MaxAttempts: groupAttempts}, func(b *testbed) {
			var failures lastFailures
			policy := rheo.Policy{MaxAttempts: 2, Timeout: 49 * time.Minute, OnLastFailure: failures.note}
			defer b.start(withPolicy(policy, workUntilCancelled), &rheo.ConsumerOptions{HandlerTimeout: 49 * time.Minute}).stop()
			b.appendJobs(exportJob, "e1")
			b.pass(97 * time.Minute)
			b.expectGivenUp(&failures)
			b.pass(5 * time.Minute)
			b.expectGivenUp(&failures, "e1: the handler has worked longer")
			expectEqual(t, "warnings", b.policyWarnings(), nil)
		})
	}
}

func TestTypePolicyNeverGivesUpUnderStrictOrder(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{Ordering: rheo.OrderingKey, StrictOrder: true}, func(b *testbed) {
		var failures lastFailures
		calls := newCalls()
		policy := rheo.Policy{MaxAttempts: 1, OnLastFailure: failures.note, RetryDelay: func(int, error) time.Duration { return time.Minute }}
		defer b.start(withPolicy(policy, calls.of(func(_ context.Context, d *rheo.Delivery) error {
			return map[int]error{1: rheo.Reject(errJob), 2: errJob, 3: errJob}[d.Attempt]
		})), nil).stop()
		b.appendJobs(exportJob, "e1")
		b.pass(90 * time.Second)
		expectEqual(t, "calls after 90s", calls.events(), []string{"e1/1", "e1/2", "e1/3"})
		b.pass(time.Minute)
		b.expectLag(0)
		b.expectGivenUp(&failures)
		if warnings := b.policyWarnings(); len(warnings) != 1 || !strings.Contains(warnings[0], "StrictOrder") {
			t.Errorf("warnings: %q", warnings)
		}
	})
}

func TestTypePolicyWithHandlerThatNeverReturns(t *testing.T) {
	t.Parallel()
	for reason, handler := range map[string]rheo.Handler{
		"the handler has worked longer than its HandlerTimeout of 1m0s": func(context.Context, *rheo.Delivery) error {
			passTime(10 * time.Minute)
			return errJob // long after the consumer has abandoned the call
		},
		"handler panicked: runtime.Goexit": func(context.Context, *rheo.Delivery) error {
			runtime.Goexit()
			return nil
		},
	} {
		withGroup(t, func(b *testbed) {
			var failures lastFailures
			calls := newCalls()
			policy := rheo.Policy{MaxAttempts: 2, Timeout: time.Second, OnLastFailure: failures.note}
			defer b.start(withPolicy(policy, calls.of(handler)), &rheo.ConsumerOptions{HandlerTimeout: time.Minute}).stop()
			b.appendJobs(exportJob, "e1")
			b.pass(30 * time.Minute)
			expectEqual(t, "calls", calls.events(), []string{"e1/1", "e1/2"})
			b.expectGivenUp(&failures, "e1: "+reason)
		})
	}
}

func TestTypePolicyAcceptsALateSuccess(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		var failures lastFailures
		var cause error
		defer b.start(withPolicy(rheo.Policy{MaxAttempts: 1, Timeout: time.Second, OnLastFailure: failures.note},
			func(ctx context.Context, _ *rheo.Delivery) error {
				b.pass(time.Minute)
				cause = context.Cause(ctx)
				return nil
			}), nil).stop()
		b.appendJobs(exportJob, "e1")
		b.waitUntilFinished()
		b.expectGivenUp(&failures)
		if !errors.Is(cause, context.DeadlineExceeded) {
			t.Errorf("the cause is %v", cause)
		}
	})
}

func TestTypePolicyIgnoresInterruptions(t *testing.T) {
	t.Parallel()
	programStops := func(ctx context.Context, _ *rheo.Delivery) error {
		passTime(2 * time.Second)
		return fmt.Errorf("the program has closed a client: %w", context.Canceled)
	}
	stop := func(_ *testbed, r *running) { r.stop() }
	for name, test := range map[string]struct {
		handler   rheo.Handler
		interrupt func(*testbed, *running)
	}{
		"StopTimeout":       {workUntilCancelled, stop},
		"the program stops": {programStops, stop},
		"a panic after StopTimeout": {func(ctx context.Context, _ *rheo.Delivery) error {
			<-ctx.Done()
			panic("closed")
		}, stop},
		"a lost lease": {workUntilCancelled, func(b *testbed, r *running) {
			b.must(b.direct.Pause(b.t.Context(), "so that the event stays in the store", time.Time{}))
			b.seek(rheo.Beginning)
			b.pass(time.Minute)
			r.stop()
			b.must(b.direct.Resume(b.t.Context()))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withGroup(t, func(b *testbed) {
				var failures lastFailures
				policy := rheo.Policy{MaxAttempts: 1, Timeout: 10 * time.Minute, OnLastFailure: failures.note}
				b.appendJobs(exportJob, "e1")
				first := b.start(withPolicy(policy, test.handler), nil)
				b.pass(time.Second)
				test.interrupt(b, first)
				calls := newCalls()
				defer b.startAnother(withPolicy(policy, calls.of(nil)), nil).stop()
				b.pass(time.Minute)
				expectEqual(t, "calls", calls.events(), []string{"e1/1"})
				b.expectGivenUp(&failures)
			})
		})
	}
}

func TestTypePolicyIgnoresGivingUpByHand(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		var failures lastFailures
		defer b.start(withPolicy(rheo.Policy{MaxAttempts: 1, OnLastFailure: failures.note}, workUntilCancelled), nil).stop()
		b.appendJobs(exportJob, "e1")
		b.pass(time.Second)
		pending, err := rheo.Collect(b.direct.Pending(b.t.Context()))
		b.must(err)
		_, err = b.direct.GiveUpInFlight(b.t.Context(), pending...)
		b.must(err)
		b.pass(time.Minute)
		expectEqual(t, "dead letters", b.deadLetters(), []string{"e1: given up by hand"})
		expectEqual(t, "calls of OnLastFailure", failures.list(), nil)
	})
}

func TestShutdownWaitsForOnLastFailure(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		var failures lastFailures
		r := b.start(withPolicy(rheo.Policy{MaxAttempts: 1, Timeout: time.Second, OnLastFailure: func(ctx context.Context, d *rheo.Delivery, err error) error {
			b.pass(5 * time.Second)
			return failures.note(ctx, d, err)
		}}, workUntilCancelled), nil)
		b.appendJobs(exportJob, "e1")
		b.pass(3 * time.Second)
		r.stop()
		b.expectGivenUp(&failures, "e1: the handler has worked longer")
	})
}

func TestCrashRepeatsOnLastFailure(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		var failures lastFailures
		calls := newCalls()
		b.appendJobs(exportJob, "e1")
		b.supervise(func(p *process) {
			p.consume("group", withPolicy(rheo.Policy{MaxAttempts: 2, OnLastFailure: func(ctx context.Context, d *rheo.Delivery, err error) error {
				if len(failures.list()) == 0 {
					p.crash()
				}
				return failures.note(ctx, d, err)
			}}, calls.of(failJob)), nil)
		})
		expectEqual(t, "calls", calls.events(), []string{"e1/1", "e1/2", "e1/2"})
		expectEqual(t, "calls of OnLastFailure", failures.list(), []string{"e1: disk full", "e1: disk full"})
		expectEqual(t, "dead letters", b.deadLetters(), []string{"e1: disk full"})
	})
}

func TestStoreOutageDoesNotRepeatOnLastFailure(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		var failures lastFailures
		endOutage := b.store.Inject(faultstore.Fail(rheo.ErrUnavailable), faultstore.Settle)
		defer b.start(withPolicy(rheo.Policy{MaxAttempts: 1, OnLastFailure: failures.note}, failJob), nil).stop()
		b.appendJobs(exportJob, "e1")
		b.pass(time.Minute)
		endOutage()
		b.pass(time.Minute)
		b.expectGivenUp(&failures, "e1: disk full")
	})
}

func TestFailingOnLastFailureIsLogged(t *testing.T) {
	t.Parallel()
	for want, fail := range map[string]func(context.Context) error{
		"no mail server":               func(context.Context) error { return errors.New("no mail server") },
		"OnLastFailure panicked: boom": func(context.Context) error { panic("boom") },
		"context deadline exceeded":    func(ctx context.Context) error { return workUntilCancelled(ctx, nil) },
	} {
		withGroup(t, func(b *testbed) {
			calls := newCalls()
			policy := rheo.Policy{MaxAttempts: 1, OnLastFailure: func(ctx context.Context, _ *rheo.Delivery, _ error) error { return fail(ctx) }}
			defer b.start(withPolicy(policy, calls.of(failJob)), nil).stop()
			b.appendJobs(exportJob, "e1")
			b.pass(time.Minute)
			expectEqual(t, "calls", calls.events(), []string{"e1/1"})
			expectEqual(t, "dead letters", b.deadLetters(), []string{"e1: disk full"})
			if logged := strings.Join(b.logs.at(slog.LevelError, "error"), "\n"); !strings.Contains(logged, "becomes a dead letter: "+want) {
				t.Errorf("the log has %q, want %q", logged, want)
			}
		})
	}
}

func TestTypePolicyLeavesUndecodableEventsToNewerVersion(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	newExport := rheo.NewType[string]("export")
	for _, groupAttempts := range []int{1, 25} {
		withConfig(t, 1, rheo.GroupConfig{MaxAttempts: groupAttempts}, func(b *testbed) {
			var failures lastFailures
			policy := rheo.Policy{MaxAttempts: 1, OnLastFailure: failures.note, RetryDelay: func(int, error) time.Duration { return time.Hour }}
			defer b.start(withPolicy(policy, succeed), nil).stop()
			calls := newCalls()
			newer := b.startAnother(rheo.Route(newExport.HandleWith(calls.of(func(context.Context, *rheo.Delivery) error {
				b.pass(time.Second)
				return nil
			})).With(policy)), &rheo.ConsumerOptions{Concurrency: 1})
			b.pass(time.Minute)
			_, err := b.direct.Stream().Append(b.t.Context(), slices.Repeat([]rheo.Event{newExport.New("", "all")}, 20)...)
			b.must(err)
			b.pass(5 * time.Minute)
			if n := len(calls.list()); n != 20 {
				t.Errorf("the newer version has handled %d events, want 20", n)
			}
			b.expectGivenUp(&failures)

			newer.stop()
			b.pass(5 * time.Minute)
			orphan := newExport.New("", "all")
			orphan.ID = "orphan"
			_, err = b.direct.Stream().Append(b.t.Context(), orphan)
			b.must(err)
			b.pass(15 * time.Minute)
			b.expectGivenUp(&failures, "orphan: cannot decode the payload")
		})
	}
}

func TestNewTypePolicyTriesEventsThatFailedWithoutIt(t *testing.T) {
	t.Parallel()
	for name, old := range map[string]rheo.Handler{
		"no handler": rheo.Route(),
		"a panic":    func(context.Context, *rheo.Delivery) error { panic("boom") },
		"a timeout":  workUntilCancelled,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withGroup(t, func(b *testbed) {
				b.appendJobs(exportJob, "e1")
				r := b.start(old, &rheo.ConsumerOptions{HandlerTimeout: time.Second})
				b.pass(time.Minute)
				r.stop()
				var failures lastFailures
				calls := newCalls()
				defer b.startAnother(withPolicy(rheo.Policy{MaxAttempts: 1, OnLastFailure: failures.note}, calls.of(nil)), nil).stop()
				b.pass(10 * time.Minute)
				if all := calls.list(); len(all) != 1 || all[0].attempt < 2 {
					t.Errorf("calls: %v, want one with a later attempt", all)
				}
				b.expectGivenUp(&failures)
			})
		})
	}
}

func TestTypePolicyReportsExactlyTheDeadLettersOfAnOutage(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, attempts := range []int{0, 3} {
		withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 4}, func(b *testbed) {
			var failures lastFailures
			handler := withPolicy(rheo.Policy{MaxAttempts: attempts, OnLastFailure: failures.note}, failJob)
			defer b.start(handler, nil).stop()
			defer b.startAnother(handler, nil).stop()
			b.appendJobs(exportJob, numbered("e", 60)...)
			b.pass(10 * time.Second)
			if len(b.info().Holds) == 0 {
				t.Error("no circuit has opened")
			}
			b.pass(time.Hour)
			var want []string
			for _, id := range numbered("e", 60) {
				want = append(want, id+": disk full")
			}
			b.expectGivenUp(&failures, want...)
		})
	}
}

func TestTypePolicyInBatchHandler(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		var failures lastFailures
		handler := withPolicy(rheo.Policy{MaxAttempts: 2, OnLastFailure: failures.note}, func(_ context.Context, d *rheo.Delivery) error {
			return map[string]error{"e2": errJob}[d.ID]
		})
		b.appendJobs(exportJob, "e1", "e2", "e3")
		defer b.startBatches(func(ctx context.Context, batch []*rheo.Delivery) error {
			results := make(rheo.BatchErrors, len(batch))
			for i, d := range batch {
				results[i] = handler(ctx, d)
			}
			return results
		}, nil).stop()
		b.pass(time.Minute)
		b.expectLag(0)
		b.expectGivenUp(&failures, "e2: disk full")
	})
}

func TestTypePolicyTimeoutExcusesQueueing(t *testing.T) {
	t.Parallel()
	withEachQueue(t, func(b *testbed, db *sql.DB, occupy func() func()) {
		var failures lastFailures
		free := occupy()
		policy := rheo.Policy{MaxAttempts: 1, Timeout: 2 * time.Second, OnLastFailure: failures.note}
		defer b.start(withPolicy(policy, func(ctx context.Context, d *rheo.Delivery) error {
			return storeparts.RunHandlerTx(ctx, db, d, func(*sql.Tx) error {
				if d.ID == "hangs" {
					return workUntilCancelled(ctx, d)
				}
				b.pass(time.Second)
				return ctx.Err()
			})
		}), nil).stop()
		b.appendJobs(exportJob, "e1", "hangs", "e2", "e3")
		b.pass(8 * time.Second)
		b.expectGivenUp(&failures)
		free()
		b.pass(20 * time.Second)
		b.expectLag(0)
		b.expectGivenUp(&failures, "hangs: the handler has worked longer than its Policy.Timeout of 2s")
	})
}

func TestTypePolicyExcusesRefusedConnection(t *testing.T) {
	t.Parallel()
	for _, timeout := range []time.Duration{0, time.Second} {
		withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
			db := refuseFor(time.Minute)
			defer db.Close()
			var failures lastFailures
			calls := newCalls()
			policy := rheo.Policy{MaxAttempts: 1, Timeout: timeout, OnLastFailure: failures.note}
			defer b.start(withPolicy(policy, inEmptyTx(db, calls.of(nil))), nil).stop()
			b.appendJobs(exportJob, "e1")
			b.pass(5 * time.Minute)
			expectEqual(t, "calls", calls.events(), []string{"e1/1"})
			b.expectGivenUp(&failures)
		})
	}
}

func TestTypePolicyCountsAnotherEventsLostLease(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		var failures lastFailures
		b.appendJobs(exportJob, "e1")
		fail := func(context.Context, *rheo.Delivery) error { return rheo.ErrStaleLease }
		defer b.start(withPolicy(rheo.Policy{MaxAttempts: 1, OnLastFailure: failures.note}, fail), nil).stop()
		b.pass(time.Minute)
		b.expectGivenUp(&failures, "e1: stale lease")
	})
}
