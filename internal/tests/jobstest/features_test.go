package jobstest_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/rheotest"
)

// These tests combine the table with Rheo's other features.

// outcomeCounter counts the handler calls that didn't end with an acknowledgement, and those that did.
type outcomeCounter struct{ acknowledged, others atomic.Int64 }

func (*outcomeCounter) Start(ctx context.Context, _ observe.Operation) context.Context { return ctx }
func (*outcomeCounter) Notice(context.Context, observe.Notice)                         {}

func (c *outcomeCounter) End(_ context.Context, operation observe.Operation, result observe.Result) {
	switch {
	case operation.Name != observe.OperationHandle:
	case result.Outcomes[0] == "acknowledge":
		c.acknowledged.Add(1)
	default:
		c.others.Add(1)
	}
}

func TestTransactionalJobsAreAcknowledged(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		counter := new(outcomeCounter)
		worker := b.keep(openApp(b.t.Context(), b.url, &rheo.Options{Observer: counter}))
		for i := range 20 {
			b.insert(Export.New("", fmt.Sprint(i%2)), 0)
		}
		stop := b.run(worker, rheo.Route(worker.handle(Export, func(ctx context.Context, d *rheo.Delivery, args string) error {
			jobs.SetResult(ctx, "done")
			err := worker.completeInTx(ctx, d, args)
			if args == "1" { // an error after the commit changes nothing
				return errors.Join(err, errBusy)
			}
			return err
		}, rheo.Policy{})), nil)
		b.awaitGroup("0 unfinished, 0 dead")
		stop()
		expect(b.t, counter.acknowledged.Load(), 20)
		expect(b.t, counter.others.Load(), 0)
		expect(b.t, b.count("rheo_jobs WHERE status = 'succeeded' AND result = 'done'"), 20)
	})
}

// countSecrets returns the number of rows that still have the word "secret".
func (b *testbed) countSecrets() int {
	return b.count("rheo_jobs WHERE job_key LIKE '%secret%' OR args LIKE '%secret%' OR metadata LIKE '%secret%' " +
		"OR error LIKE '%secret%' OR result LIKE '%secret%' OR attempts LIKE '%secret%'")
}

func TestErase(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		event := Export.New("secret", "secret")
		event.Metadata = map[string]string{"tenant": "secret"}
		leak := func(result error) func(context.Context) error {
			return func(ctx context.Context) error {
				jobs.SetResult(ctx, "secret")
				return result
			}
		}
		b.startWorker(rheo.Policy{}, nil)
		want := map[string]string{b.insert(event, time.Hour): "cancelled/0"}
		for _, c := range []struct {
			result        error
			before, after string
		}{
			{nil, "succeeded/1", "succeeded/1"},
			{rheo.Reject(errors.New("secret")), "failed/1", "failed/1"},
			{rheo.RetryAfter(time.Hour, errors.New("secret")), "retrying/1", "cancelled/1"},
		} {
			id := b.insert(event, 0)
			b.nextCall(id).ends <- leak(c.result)
			b.awaitJob(id, c.before)
			want[id] = c.after
		}
		running := b.nextCall(b.insert(jobs.Unique(event), 0))
		want[running.ID] = "cancelled/1"
		other := b.insert(Export.New("bob", "kept"), time.Hour)

		erased, err := b.EraseKeys(ctx, "secret")
		must(t, err)
		expect(t, erased, 5)
		running.ends <- func(ctx context.Context) error {
			<-ctx.Done()
			return leak(errors.New("secret"))(ctx)
		}
		for id, status := range want {
			b.awaitJob(id, status)
		}
		expect(t, b.countSecrets(), 0)
		expect(t, len(rheotest.Events(t, b.group.Stream(), rheo.Filter{})), 0)
		expect(t, b.get(other).Args, `"kept"`)
		b.insert(jobs.Unique(event), time.Hour)

		for _, filter := range []rheo.Filter{{}, {Keys: []string{}}, {Keys: []string{""}}} {
			_, err := b.Erase(ctx, filter)
			expectError(t, err, rheo.ErrInvalid, "")
		}
		expect(t, b.describe(other), "queued/0")
	})
}

func TestEraseJobsWhoseEventsAreGone(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		byPayload := b.insert(rheo.Event{Type: "mail", Payload: rheo.JSON(map[string]string{"to": "secret"})}, 0)
		byMetadata := b.insert(rheo.Event{Type: "mail", Metadata: map[string]string{"tenant": "secret"}}, 0)
		other := b.insert(rheo.Event{Type: "mail"}, 0)
		b.eraseOnlyEvents(rheo.Filter{IDs: []string{byPayload, byMetadata}})
		for _, field := range []string{"payload.to", "metadata.tenant"} {
			erased, err := b.Erase(t.Context(), rheo.Filter{Where: []rheo.Condition{{Field: field, Op: "=", Value: "secret"}}})
			must(t, err)
			expect(t, erased, 1)
		}
		expect(t, b.countSecrets(), 0)
		expect(t, b.describe(other), "queued/0")
	})
}

// The event has been fetched, but its handler starts only after the erasure, and must not give it a row.
func TestEraseBeforeTheEventHasARow(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		id := b.append(Export.New("secret", "secret"))[0].ID
		next := b.newHandler(b.app, rheo.Policy{})
		results := make(chan error, 1)
		b.run(b.app, func(ctx context.Context, d *rheo.Delivery) error {
			ctx = context.WithoutCancel(ctx)
			_, err := b.EraseKeys(ctx, "secret")
			results <- errors.Join(err, next(ctx, d))
			return nil
		}, nil)
		must(b.t, receive(b.t, results))
		expect(b.t, b.describe("jobs/"+id), "cancelled/0")
		expect(b.t, b.countSecrets(), 0)
	})
}

func TestRemoveOld(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		removeOld := func(age time.Duration) int64 {
			removed, err := b.RemoveOld(t.Context(), age)
			must(t, err)
			return removed
		}
		const many = 230 // more than one statement removes
		for i := range many {
			b.append(unique(fmt.Sprint(i)))
		}
		stop := b.runWork(succeed, nil)
		b.awaitGroup("0 unfinished, 0 dead")
		stop()
		stop = b.startWorker(rheo.Policy{}, nil)
		failed := b.insertNew("failed")
		b.nextCall(failed).end(rheo.Reject(errBusy))
		b.awaitGroup("0 unfinished, 1 dead")
		stop()
		cancelled := b.insertNew("cancelled")
		b.cancel(cancelled)
		waiting := b.insert(unique("waiting"), time.Hour)

		expect(t, removeOld(time.Hour), 0)
		expect(t, removeOld(0), many+1)
		b.expectKeyTaken("waiting", waiting)
		if b.kind == "mysql" {
			expect(t, b.count("rheo_jobs_keys"), 1)
		}

		b.startWorker(rheo.Policy{}, nil) // without its row, the cancelled job would run now
		b.awaitGroup("0 unfinished, 1 dead")
		expect(t, removeOld(0), 1)
		b.redrive()
		c := b.nextCall(failed)
		b.expectKeyTaken("failed", failed)
		c.end(nil)
		b.awaitJob(failed, "succeeded/1")

		_, err := b.RemoveOld(t.Context(), -time.Hour)
		expectError(t, err, rheo.ErrInvalid, "negative")
	})
}

func TestRetention(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		q := b.newQueue("short", "workers", &rheo.StreamConfig{MaxEvents: 1}, nil, nil)
		failed := q.insertNew("failed")
		done := q.insertNew("done")
		q.insertNew("last")
		var isFixed atomic.Bool
		q.runWork(func(_ context.Context, d *rheo.Delivery, _ string) error {
			if d.ID == failed && !isFixed.Load() {
				return rheo.Reject(errBusy)
			}
			return nil
		}, nil)
		q.awaitGroup("0 unfinished, 1 dead")
		waitFor(t, "1", func() string {
			_, err := q.group.Stream().Trim(t.Context())
			must(t, err)
			return fmt.Sprint(len(rheotest.Events(t, q.group.Stream(), rheo.Filter{})))
		})
		expect(t, q.describe(done), "succeeded/1")
		isFixed.Store(true)
		q.redrive()
		q.awaitJob(failed, "succeeded/1")
	})
}

func TestJobsWhoseEventsAreGone(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		skipped := b.insertNew("skipped")
		cancelled := b.insertNew("cancelled")
		b.cancel(cancelled)
		must(t, b.group.Seek(ctx, rheo.End))
		erased := b.insertNew("secret")
		b.eraseOnlyEvents(rheo.Filter{Keys: []string{"secret"}})
		unscheduled := b.insert(unique("unscheduled"), time.Hour)
		b.eraseOnlyEvents(rheo.Filter{IDs: []string{unscheduled}})
		scheduled := b.insert(unique("scheduled"), time.Hour)
		must(t, b.group.Pause(ctx, "test", time.Time{}))
		waiting := b.insertNew("waiting")
		b.exec("UPDATE rheo_jobs SET run_at = 1, updated_at = 1") // the sweep leaves recent jobs alone

		b.startWorker(rheo.Policy{}, nil)
		expectText(t, b.awaitJob(skipped, "failed/0").Error, "skipped")
		b.awaitJob(erased, "cancelled/0")
		expect(t, b.countSecrets(), 0)
		expectText(t, b.awaitJob(unscheduled, "failed/0").Error, "removed")
		waitFor(t, "0", func() string { return fmt.Sprint(b.count("rheo_jobs WHERE cancel_requested = TRUE")) })
		expect(t, b.describe(cancelled), "cancelled/0")
		b.expectKeyTaken("scheduled", scheduled)
		b.expectKeyTaken("waiting", waiting)

		must(t, b.group.Resume(ctx))
		b.nextCall(waiting).end(nil)
		_, err := b.group.Replay(ctx, rheo.Filter{IDs: []string{skipped}})
		must(t, err)
		b.nextCall(skipped).end(nil)
		b.awaitJob(skipped, "succeeded/1")
	})
}

func TestHandlerThatBypassesTheTable(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		id := b.insertNew("alice")
		rheotest.Consume(b.t, b.group, rheo.Route(Export.Handle(succeed)))
		b.exec("UPDATE rheo_jobs SET run_at = 1, updated_at = 1")
		b.runWork(succeed, nil)
		b.awaitJob(id, "succeeded/0")
	})
}

func TestGiveUpAWaitingJob(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		stop := b.startWorker(rheo.Policy{}, nil)
		id := b.insertNew("alice")
		b.nextCall(id).end(rheo.RetryAfter(time.Hour, errBusy))
		stop()
		n, err := b.group.GiveUpKey(t.Context(), "alice")
		must(t, err)
		expect(t, n, 1)
		b.exec("UPDATE rheo_jobs SET run_at = 9000000000000000") // hides the job from the sweep
		b.startWorker(rheo.Policy{}, nil)
		b.awaitJob(id, "failed/1")
		b.insertNew("alice")
	})
}

func TestRheotest(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		client := b.group.Stream().Client()
		runs := 0
		handler := rheo.Route(
			b.handle(Export, func(ctx context.Context, d *rheo.Delivery, args string) error {
				runs++
				jobs.SetResult(ctx, "done")
				return b.completeInTx(ctx, d, args)
			}, rheo.Policy{}),
			b.handle(Import, func(context.Context, *rheo.Delivery, string) error { return errBusy }, rheo.Policy{MaxAttempts: 2}),
		)
		event := unique("alice")
		event.ID = "same"
		for range 2 {
			expect(t, rheotest.HandleIn(t, client, handler, event).String(), "acknowledge")
		}
		expect(t, runs, 2)
		result := rheotest.HandleWith(t, handler, Import.New("", ""), &rheotest.Options{Attempt: 2})
		expect(t, result.String(), "reject: "+errBusy.Error())
		expect(t, b.count("rheo_jobs"), 0)

		delayed := b.insert(unique("alice"), time.Hour)
		failing := b.insert(Import.New("", ""), 0)
		rheotest.Advance(t, client, time.Hour)
		expect(t, len(rheotest.Consume(t, b.group, handler)), 3)
		expect(t, b.get(delayed).Result, "done")
		expect(t, b.describe(failing), "failed/2")
	})
}

// A job with a bad payload never reaches its handler, and a drain is over before the table hears of the dead letter.
func TestDrainFreesTheKeyOfAnUndecodableJob(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		_, err := b.Stream().EnsureGroup(b.t.Context(), "workers", &rheo.GroupConfig{MaxAttempts: 1})
		must(b.t, err)
		bad := unique("alice")
		bad.Payload = []byte("42")
		id := b.insert(bad, 0)
		_, err = b.NewConsumer(rheo.Route(b.handle(Export, succeed, rheo.Policy{})), nil).Drain(b.t.Context())
		must(b.t, err)
		expect(b.t, b.get(id).Status, jobs.Failed)
		b.insertNew("alice")
	})
}
