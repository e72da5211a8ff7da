package consumertest

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These tests cover policies that allow more than the group and the consumer do, and who ends an event's attempts.

var withoutBreaker = &rheo.ConsumerOptions{IgnoreOutages: true}

func (b *testbed) changeGroup(config *rheo.GroupConfig) {
	b.t.Helper()
	_, err := b.direct.Stream().EnsureGroup(b.t.Context(), b.direct.Name(), config)
	b.must(err)
}

func TestTypePolicyAboveTheLimitsApplies(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 2}, func(b *testbed) {
		var failures lastFailures
		calls := newCalls()
		work := calls.of(workUntilCancelled)
		defer b.start(rheo.Route(
			exportJob.HandleWith(work).With(rheo.Policy{MaxAttempts: 4, Timeout: 30 * time.Second, OnLastFailure: failures.note}),
			mailJob.HandleWith(work).With(rheo.Policy{OnLastFailure: failures.note}),
		), &rheo.ConsumerOptions{HandlerTimeout: 5 * time.Second, IgnoreOutages: true}).stop()
		b.appendJobs(exportJob, "e")
		b.appendJobs(mailJob, "m")
		b.pass(3 * time.Minute)
		expectEqual(t, "calls", sorted(calls.events()), []string{"e/1", "e/2", "e/3", "e/4", "m/1", "m/2"})
		b.expectGivenUp(&failures,
			"e: the handler has worked longer than its Policy.Timeout of 30s", "m: the handler has worked longer than its HandlerTimeout of 5s")
		expectEqual(t, "warnings", b.policyWarnings(), nil)
	})
}

func TestRaisedLimitAppliesRightAfterADeadLetter(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
		calls := newCalls()
		defer b.start(calls.of(failJob), withoutBreaker).stop()
		b.appendJobs(exportJob, "e1")
		b.pass(300 * time.Millisecond)
		b.changeGroup(&rheo.GroupConfig{MaxAttempts: 2})
		b.appendJobs(exportJob, "e2")
		b.pass(time.Minute)
		expectEqual(t, "calls", calls.events(), []string{"e1/1", "e2/1", "e2/2"})
	})
}

func TestEndlessTypePolicyEndsWithItsRollback(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 2, MaxRetryDelay: time.Second}, func(b *testbed) {
		calls := newCalls()
		endless := b.start(withPolicy(rheo.Policy{MaxAttempts: -1}, calls.of(failJob)), withoutBreaker)
		b.appendJobs(exportJob, "e1")
		b.pass(time.Minute)
		endless.stop()
		before := len(calls.list())
		if before < 30 || len(b.deadLetters()) > 0 {
			t.Fatalf("%d calls, and the dead letters %q", before, b.deadLetters())
		}
		var failures lastFailures
		defer b.start(withPolicy(rheo.Policy{OnLastFailure: failures.note}, calls.of(failJob)), withoutBreaker).stop()
		b.pass(time.Minute)
		expectEqual(t, "further calls", calls.events()[before:], []string{fmt.Sprint("e1/", before+1)})
		b.expectGivenUp(&failures, "e1: disk full")
	})
}

func TestUndecodablePayloadHasTheAttemptsOfItsGroup(t *testing.T) {
	t.Parallel()
	for _, attempts := range []int{1, 6, -1} {
		withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 3}, func(b *testbed) {
			var failures lastFailures
			calls := newCalls()
			defer b.start(calls.of(withPolicy(rheo.Policy{MaxAttempts: attempts, OnLastFailure: failures.note}, succeed)), withoutBreaker).stop()
			event := rheo.NewType[string]("export").New("", "all")
			event.ID = "e1"
			_, err := b.direct.Stream().Append(b.t.Context(), event)
			b.must(err)
			b.pass(time.Minute)
			expectEqual(t, "calls", calls.events(), []string{"e1/1", "e1/2", "e1/3"})
			b.expectGivenUp(&failures, "e1: cannot decode the payload")
		})
	}
}

func TestEmptyTypePolicyKeepsTheLimitsOfAnother(t *testing.T) {
	t.Parallel()
	for _, isOuterEmpty := range []bool{true, false} {
		withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 2}, func(b *testbed) {
			var failures lastFailures
			outer := rheo.Policy{MaxAttempts: 3, Timeout: 20 * time.Second}
			inner := rheo.Policy{OnLastFailure: failures.note}
			if isOuterEmpty {
				outer, inner = inner, outer
			}
			calls := newCalls()
			handler := withPolicy(outer, withPolicy(inner, calls.of(workUntilCancelled)))
			defer b.start(handler, &rheo.ConsumerOptions{HandlerTimeout: time.Second, IgnoreOutages: true}).stop()
			b.appendJobs(exportJob, "e1")
			b.pass(90 * time.Second)
			expectEqual(t, "calls", calls.events(), []string{"e1/1", "e1/2", "e1/3"})
			b.expectGivenUp(&failures, "e1: the handler has worked longer than its Policy.Timeout of 20s")
		})
	}
}

func TestHigherTypePolicyWithHandlerThatNeverReturns(t *testing.T) {
	t.Parallel()
	for reason, handler := range map[string]rheo.Handler{
		"the handler has worked longer than its HandlerTimeout of 20s, which comes from its Policy.Timeout": func(context.Context, *rheo.Delivery) error {
			passTime(time.Minute)
			return errJob
		},
		"handler panicked: runtime.Goexit": func(context.Context, *rheo.Delivery) error {
			runtime.Goexit()
			return nil
		},
	} {
		withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
			var failures lastFailures
			calls := newCalls()
			policy := rheo.Policy{MaxAttempts: 2, Timeout: 20 * time.Second, OnLastFailure: failures.note}
			defer b.start(withPolicy(policy, calls.of(handler)), &rheo.ConsumerOptions{HandlerTimeout: time.Second}).stop()
			b.appendJobs(exportJob, "e1")
			b.pass(3 * time.Minute)
			expectEqual(t, "calls", calls.events(), []string{"e1/1", "e1/2"})
			b.expectGivenUp(&failures, "e1: "+reason)
		})
	}
}

func TestMiddlewareCannotMakeATypePolicyEndless(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 2}, func(b *testbed) {
		handler := withPolicy(rheo.Policy{MaxAttempts: 3}, failJob)
		defer b.start(func(ctx context.Context, d *rheo.Delivery) error { return errors.New(handler(ctx, d).Error()) }, withoutBreaker).stop()
		b.appendJobs(exportJob, "e1")
		b.pass(time.Minute)
		expectEqual(t, "dead letters", b.deadLetters(), []string{"e1: disk full"})
	})
}

func TestCallWithinItsTypePolicyIsNotHanging(t *testing.T) {
	t.Parallel()
	for _, timeout := range []time.Duration{12 * time.Minute, time.Hour, -1} {
		withGroup(t, func(b *testbed) {
			defer b.start(rheo.Route(
				exportJob.HandleWith(workUntilCancelled).With(rheo.Policy{Timeout: timeout}), mailJob.HandleWith(workUntilCancelled),
			), nil).stop()
			b.appendJobs(exportJob, "e")
			b.appendJobs(mailJob, "m")
			b.pass(11*time.Minute + 30*time.Second)
			info, err := b.direct.Info(b.t.Context())
			b.must(err)
			p := info.Processes[0]
			if p.Activity.Running != 2 || p.Activity.Hanging != 1 || p.CallLimit < 12*time.Minute {
				t.Errorf("with a timeout of %v, the limit is %v, and the calls are %+v", timeout, p.CallLimit, p.Activity)
			}
		})
	}
}

// A consumer rereads its group only once a minute, but a higher limit must save an event at once.
func TestLastAttemptFollowsAChangedGroup(t *testing.T) {
	t.Parallel()
	for _, config := range []rheo.GroupConfig{{MaxAttempts: 2}, {StrictOrder: true}} {
		withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 1, Ordering: rheo.OrderingKey}, func(b *testbed) {
			calls := newCalls()
			defer b.start(calls.of(func(_ context.Context, d *rheo.Delivery) error {
				if d.Attempt > 1 {
					return nil
				}
				b.changeGroup(&config)
				return errJob
			}), withoutBreaker).stop()
			b.append("e1")
			b.pass(10 * time.Second)
			expectEqual(t, "calls", calls.events(), []string{"e1/1", "e1/2"})
			expectEqual(t, "dead letters", b.deadLetters(), nil)
		})
	}
}

func TestReceiverFollowsALoweredLimit(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		r := b.receiver(nil)
		defer r.Close()
		b.append("e1")
		b.must(r.Settle(b.t.Context(), errJob, r.receive(1)...))
		b.changeGroup(&rheo.GroupConfig{MaxAttempts: 1})
		b.pass(2 * time.Minute)
		b.must(r.Settle(b.t.Context(), errJob, r.receive(1)...))
		expectEqual(t, "dead letters", b.deadLetters(), []string{"e1: disk full"})
	})
}

func TestBatchHandlerKeepsItsLimits(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 2}, func(b *testbed) {
		var failures lastFailures
		calls := newCalls()
		handler := withPolicy(rheo.Policy{MaxAttempts: 5, Timeout: time.Hour, OnLastFailure: failures.note}, calls.of(workUntilCancelled))
		defer b.startBatches(func(ctx context.Context, batch []*rheo.Delivery) error { return handler(ctx, batch[0]) },
			&rheo.ConsumerOptions{HandlerTimeout: 5 * time.Second}).stop()
		b.appendJobs(exportJob, "e1")
		b.pass(time.Minute)
		expectEqual(t, "calls", calls.events(), []string{"e1/1", "e1/2"})
		b.expectGivenUp(&failures, "e1: the handler has worked longer than its HandlerTimeout of 5s")
		if warnings := b.policyWarnings(); len(warnings) != 2 {
			t.Errorf("warnings: %q", warnings)
		}
	})
}

// enforcingStore dead-letters an event at its second failure, like a store that enforces a MaxAttempts of 2.
type enforcingStore struct {
	rheo.Store
	failures int
}

func (s *enforcingStore) Capabilities() store.Capabilities {
	capabilities := s.Store.Capabilities()
	capabilities.IgnoresMaxAttempts = false
	return capabilities
}

func (s *enforcingStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	if r.Settlements[0].Outcome == store.Retry {
		s.failures++
		if s.failures == 2 {
			r.Settlements[0].Outcome = store.Reject
		}
	}
	return s.Store.Settle(ctx, r)
}

func TestStoreThatEnforcesTheLimitStillReportsTheLastFailure(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 2}, func(b *testbed) {
		var failures lastFailures
		calls := newCalls()
		group := groupOf(rheo.New(&enforcingStore{Store: b.store}, nil))
		handler := withPolicy(rheo.Policy{MaxAttempts: 5, OnLastFailure: failures.note}, calls.of(failJob))
		defer b.run(rheo.NewConsumer(group, handler, nil)).stop()
		b.appendJobs(exportJob, "e1")
		b.pass(time.Minute)
		expectEqual(t, "calls", calls.events(), []string{"e1/1", "e1/2"})
		b.expectGivenUp(&failures, "e1: disk full")
	})
}
