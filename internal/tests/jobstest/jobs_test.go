package jobstest_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

var errBusy = errors.New("the server is busy")

func (b *testbed) retryNow() {
	b.t.Helper()
	waitFor(b.t, "1", func() string { // the row is saved before the event is settled
		n, err := b.group.RetryNow(b.t.Context())
		must(b.t, err)
		return fmt.Sprint(n)
	})
}

// awaitConnections waits until that many of PostgreSQL's connections meet the condition.
func (b *testbed) awaitConnections(want, condition string) {
	b.t.Helper()
	if !isPostgres(b.url) {
		return
	}
	query := "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND " + condition
	waitFor(b.t, want, func() (count string) {
		must(b.t, b.db.QueryRowContext(b.t.Context(), query).Scan(&count))
		return count
	})
}

func succeedWith(result string) func(context.Context) error {
	return func(ctx context.Context) error {
		jobs.SetResult(ctx, result)
		return nil
	}
}

func TestJobIsUniqueUntilItHasFinished(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		id := b.insertNew("alice")
		expect(t, b.describe(id), "queued/0")
		b.expectKeyTaken("alice", id)

		b.startWorker(rheo.Policy{}, nil)
		c := b.nextCall(id)
		expect(t, b.describe(id), "running/1")
		b.expectKeyTaken("alice", id) // on SQLite, this also shows that the job has no transaction open
		b.awaitConnections("0", "state = 'idle in transaction'")

		c.end(rheo.RetryAfter(time.Hour, errBusy))
		expect(t, b.awaitJob(id, "retrying/1").Error, errBusy.Error())
		b.expectKeyTaken("alice", id)
		b.retryNow()

		b.nextCall(id).end(rheo.Continue("page 2"))
		b.nextCall(id).ends <- succeedWith("42 rows")
		job := b.awaitJob(id, "succeeded/2")
		expect(t, job.Result, "42 rows")
		expect(t, job.Args, `"args"`)
		b.nextCall(b.insertNew("alice")).end(nil)
	})
}

func TestOnlyTheSameTypeAndKeyIsADuplicate(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		expect(t, b.insertInTx(ctx, unique("alice"), func() error { return errBusy }), errBusy)
		const callers = 8
		ids := make(chan string, callers)
		for range callers {
			go func() {
				id, _, err := b.Insert(ctx, unique("alice"), 0)
				expect(t, err, nil)
				ids <- id
			}()
		}
		first := <-ids
		for range callers - 1 {
			expect(t, <-ids, first)
		}
		b.insertNew("bob")
		b.insert(Export.New("", ""), 0)
		b.insert(Export.New("", ""), 0)
		last, _, err := b.Insert(ctx, jobs.Unique(Import.New("alice", "")), 0)
		must(t, err)
		b.awaitGroup("5 unfinished, 0 dead")

		for _, key := range []string{"alice", ""} {
			wasUnfinished, err := b.CancelKey(ctx, key)
			must(t, err)
			expect(t, wasUnfinished, key != "")
		}
		cancelled, err := b.List(ctx, jobs.Cancelled, 10)
		must(t, err)
		if len(cancelled) != 2 || cancelled[0].ID != last || cancelled[1].ID != first {
			t.Errorf("got %+v, want %s and %s", cancelled, last, first)
		}
		queued, err := b.List(ctx, jobs.Queued, 2)
		must(t, err)
		expect(t, len(queued), 2)
	})
}

func TestJobWaitsForTheTransactionOfADuplicate(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		id := b.insertNew("alice")
		worker := b.openApp()
		must(t, b.insertInTx(t.Context(), unique("alice"), func() error {
			b.run(worker, b.newHandler(worker, rheo.Policy{}), nil)
			b.awaitConnections("1", "wait_event = 'transactionid' AND query LIKE 'UPDATE \"rheo_jobs%'")
			expect(t, b.describe(id), "queued/0")
			return nil
		}))
		b.nextCall(id).end(nil)
		b.awaitGroup("0 unfinished, 0 dead")
	})
}

// If the second duplicate took no lock, the job could start before its transaction had committed.
func TestSecondDuplicateWaitsForTheFirst(t *testing.T) {
	onDatabases(t, []string{"postgres"}, func(b *testbed) {
		t := b.t
		b.insertNew("alice")
		second := make(chan error, 1)
		must(t, b.insertInTx(t.Context(), unique("alice"), func() error {
			go func() { second <- b.insertInTx(t.Context(), unique("alice"), func() error { return nil }) }()
			b.awaitConnections("1", "wait_event = 'transactionid' AND query LIKE 'WITH level%'")
			return nil
		}))
		must(t, receive(t, second))
	})
}

func TestDuplicateOfACancelledTwinIsNew(t *testing.T) {
	onDatabases(t, []string{"postgres"}, func(b *testbed) {
		t := b.t
		twin := b.insertNew("alice")
		cancelling, err := b.db.BeginTx(t.Context(), nil)
		must(t, err)
		defer func() { _ = cancelling.Rollback() }()
		_, err = cancelling.ExecContext(t.Context(), "UPDATE rheo_jobs SET status = 'cancelled', unique_key = NULL")
		must(t, err)
		inserted := make(chan string, 1)
		go func() {
			id, _, _ := b.Insert(t.Context(), unique("alice"), 0)
			inserted <- id
		}()
		b.awaitConnections("1", "wait_event = 'transactionid' AND query LIKE 'WITH level%'")
		must(t, cancelling.Commit())
		id := receive(t, inserted)
		expect(t, id == twin, false)
		expect(t, b.describe(id), "queued/0")
	})
}

func TestSnoozeIsNoAttempt(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		b.startWorker(rheo.Policy{MaxAttempts: 1}, nil)
		id := b.insertNew("alice")
		b.nextCall(id).end(rheo.Release(0))
		b.nextCall(id).end(rheo.Release(time.Hour))
		expect(t, b.awaitJob(id, "queued/1").Error, "")
		b.expectKeyTaken("alice", id)
		expect(t, len(b.notices), 0)
	})
}

func TestCancelBeforeTheStart(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		cancelled := b.insertNew("alice")
		expect(t, b.cancel(cancelled), true)
		expect(t, b.cancel(cancelled), false)
		id := b.insertNew("alice")

		b.startWorker(rheo.Policy{}, nil)
		b.nextCall(id).end(rheo.RetryAfter(time.Hour, errBusy))
		b.awaitJob(id, "retrying/1")
		b.cancel(id)
		expect(t, b.describe(id), "cancelled/1")
		b.retryNow()
		b.awaitGroup("0 unfinished, 0 dead")
		expect(t, b.describe(cancelled), "cancelled/0")
		expect(t, b.describe(id), "cancelled/1")
	})
}

func TestDelayedJob(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		b.startWorker(rheo.Policy{}, nil)
		later, _, err := b.Insert(t.Context(), unique("alice"), time.Hour)
		must(t, err)
		soon, _, err := b.Insert(t.Context(), Export.New("bob", ""), time.Millisecond)
		must(t, err)
		b.nextCall(soon).end(nil)
		b.awaitGroup("0 unfinished, 0 dead")
		job := b.awaitJob(later, "queued/0")
		expect(t, job.RunAt.Sub(job.UpdatedAt).Round(time.Minute), time.Hour)
		b.expectKeyTaken("alice", later)
		b.cancel(later)
		b.insertNew("alice")
	})
}

func TestCancelWhileRunning(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		b.startWorker(rheo.Policy{MaxAttempts: 1}, nil)
		id := b.insertNew("alice")
		c := b.nextCall(id)
		expect(t, b.cancel(id), true)
		expect(t, b.describe(id), "running/1")
		expect(t, c.endWhenCancelled(t), jobs.ErrCancelled)
		b.awaitJob(id, "cancelled/1")

		for _, late := range []struct {
			result error
			want   string
		}{{nil, "succeeded/1"}, {rheo.Release(time.Hour), "cancelled/1"}, {errBusy, "cancelled/1"}} {
			id := b.insertNew("alice")
			c := b.nextCall(id)
			b.cancel(id)
			c.end(late.result)
			b.awaitJob(id, late.want)
		}
		b.awaitGroup("0 unfinished, 0 dead")
		expect(t, len(b.notices), 0)
	})
}

func TestLastFailure(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		b.startWorker(rheo.Policy{MaxAttempts: 2}, nil)
		for i, failure := range []struct {
			end  func(context.Context) error
			text string
		}{
			{func(context.Context) error { return errors.New("bad \x00\xffbytes") }, "bad bytes"},
			{func(context.Context) error { panic("oops") }, "panicked: oops"},
		} {
			id := b.insertNew("alice")
			b.nextCall(id).ends <- failure.end
			c := b.nextCall(id)
			expectText(t, b.get(id).Error, failure.text)
			c.ends <- failure.end
			expect(t, receive(t, b.notices), id)
			expect(t, b.describe(id), "failed/2") // the key is already free for OnLastFailure
			b.awaitGroup(fmt.Sprintf("0 unfinished, %d dead", i+1))
		}

		id := b.insertNew("alice")
		b.nextCall(id).end(rheo.Reject(errBusy))
		expect(t, b.awaitJob(id, "failed/1").Error, errBusy.Error())
		b.awaitGroup("0 unfinished, 3 dead")
		expect(t, len(b.notices), 1)
	})
}

func TestTimeouts(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		for name, start := range map[string]func() (stop func()){
			"Policy.Timeout": func() func() {
				return b.startWorker(rheo.Policy{MaxAttempts: 2, Timeout: time.Millisecond}, nil)
			},
			"HandlerTimeout": func() func() {
				return b.startWorker(rheo.Policy{MaxAttempts: 2}, &rheo.ConsumerOptions{HandlerTimeout: time.Second})
			},
		} {
			stop := start()
			id := b.insertNew("alice")
			for attempt := 0; attempt < 2; {
				c := b.nextCall(id)
				attempt = c.Attempt
				expectText(t, c.endWhenCancelled(t).Error(), name)
			}
			expect(t, receive(t, b.notices), id)
			expectText(t, b.get(id).Error, name)
			expect(t, b.get(id).Status, jobs.Failed)
			stop()
		}
	})
}

func TestHandlerThatNeverReturns(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		b.startWorker(rheo.Policy{MaxAttempts: 1}, nil)
		id := b.insertNew("alice")
		b.nextCall(id).ends <- func(context.Context) error {
			runtime.Goexit()
			return nil
		}
		expect(t, receive(t, b.notices), id)
		expect(t, b.get(id).Status, jobs.Failed)
	})
}

func TestRedrive(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		b.startWorker(rheo.Policy{MaxAttempts: 1}, nil)
		failed := b.insertNew("alice")
		b.nextCall(failed).end(errBusy)
		b.awaitGroup("0 unfinished, 1 dead")

		newer := b.insertNew("alice")
		c := b.nextCall(newer)
		b.redrive()
		b.awaitGroup("1 unfinished, 1 dead") // it must not run beside the newer job
		letters, err := rheo.Collect(b.group.DeadLetters(t.Context(), rheo.Filter{}))
		must(t, err)
		expectText(t, letters[0].Reason, newer+" has the same key")
		c.end(nil)
		b.awaitJob(newer, "succeeded/1")

		b.redrive()
		c = b.nextCall(failed)
		b.expectKeyTaken("alice", failed)
		c.end(nil)
		b.awaitJob(failed, "succeeded/1")
		expect(t, len(b.notices), 1)
	})
}

func TestOperatorGivesUp(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		b.startWorker(rheo.Policy{}, nil)
		id := b.insertNew("alice")
		c := b.nextCall(id)
		pending, err := rheo.Collect(b.group.Pending(t.Context()))
		must(t, err)
		_, err = b.group.GiveUpInFlight(t.Context(), pending...)
		must(t, err)
		c.end(rheo.Release(time.Hour))
		expectText(t, b.awaitJob(id, "failed/1").Error, "given up")
		b.insertNew("alice")
	})
}

// A replay takes the lease from the first handler, which ignores that and ends during the second run.
func TestHandlerThatHasLostItsLease(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		for _, staleResult := range []error{nil, rheo.Reject(errBusy), rheo.Release(0)} {
			stopFirst := b.startWorker(rheo.Policy{}, &rheo.ConsumerOptions{Concurrency: 1, StopTimeout: patience})
			id := b.insertNew("alice")
			stale := b.nextCall(id)
			stopped := make(chan struct{})
			go func() {
				defer close(stopped)
				stopFirst()
			}()
			stopSecond := b.startWorker(rheo.Policy{}, nil)
			_, err := b.group.Replay(t.Context(), rheo.Filter{IDs: []string{id}})
			must(t, err)
			current := b.nextCall(id)

			stale.end(staleResult)
			<-stopped
			expect(t, b.describe(id), "running/1")
			b.expectKeyTaken("alice", id)
			current.ends <- succeedWith("current")
			expect(t, b.awaitJob(id, "succeeded/1").Result, "current")
			stopSecond()
		}
		expect(t, len(b.notices), 0)
	})
}

// A process can stall after its fetch, and call the handler when another process has long since taken over.
func TestHandlerThatStartsAfterLosingItsLease(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		b.startWorker(rheo.Policy{}, nil)
		stalled := rheo.Route(b.handle(Export, func(context.Context, *rheo.Delivery, string) error { return errBusy }, rheo.Policy{}))
		id := b.insertNew("alice")
		c := b.nextCall(id)
		stale := &rheo.Delivery{Event: c.Event, Group: c.Group, Attempt: 1}

		_ = stalled(t.Context(), stale)
		expect(t, b.describe(id), "running/1")
		c.end(rheo.Reject(errBusy))
		b.awaitGroup("0 unfinished, 1 dead")

		_ = stalled(t.Context(), stale)
		expect(t, b.describe(id), "failed/1")
	})
}

func TestReplayRepeatsNoFinishedJob(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		b.startWorker(rheo.Policy{}, nil)
		id := b.insertNew("alice")
		b.nextCall(id).end(nil)
		b.awaitGroup("0 unfinished, 0 dead")
		_, err := b.group.Replay(t.Context(), rheo.Filter{IDs: []string{id}})
		must(t, err)
		b.awaitGroup("0 unfinished, 0 dead")
		expect(t, b.describe(id), "succeeded/1")
	})
}

func TestEventWithoutARow(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		b.startWorker(rheo.Policy{}, nil)
		c := b.nextCall(b.append(unique("nightly"))[0].ID)
		id := "jobs/" + c.ID // another queue may use the same event ID
		expect(t, b.describe(id), "running/1")
		b.expectKeyTaken("nightly", id)
		duplicate := b.append(unique("nightly"))[0]
		b.awaitGroup("1 unfinished, 0 dead")
		expectText(t, b.awaitJob("jobs/"+duplicate.ID, "cancelled/1").Error, id+" has the same key")
		c.end(nil)
		b.awaitJob(id, "succeeded/1")
	})
}

func TestIgnoredJobIsCancelled(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		inserted := b.insertNew("alice")
		appended := "jobs/" + b.append(unique("bob"))[0].ID
		_, err := b.NewConsumer(rheo.Route(rheo.Ignore(Export.Name())), nil).Drain(t.Context())
		must(t, err)
		b.awaitGroup("0 unfinished, 0 dead")
		for _, id := range []string{inserted, appended} {
			expect(t, b.get(id).Status, jobs.Cancelled)
			expectText(t, b.get(id).Error, "ignores jobs of this type")
		}
		b.insertNew("alice")
	})
}

func TestShutdownInterruptsAJob(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		stop := b.startWorker(rheo.Policy{MaxAttempts: 1}, &rheo.ConsumerOptions{StopTimeout: time.Millisecond})
		id := b.insertNew("alice")
		b.nextCall(id).ends <- func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}
		stop()
		expect(t, b.awaitJob(id, "queued/1").Error, "")
		b.expectKeyTaken("alice", id)
		expect(t, len(b.notices), 0)
	})
}
