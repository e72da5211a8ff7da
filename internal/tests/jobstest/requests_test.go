package jobstest_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// These tests check that no request is dropped, and that no status lies.

func (b *testbed) record(id string) jobs.Record {
	b.t.Helper()
	record, err := b.admin().Get(b.t.Context(), id)
	must(b.t, err)
	return record
}

// listAttempts returns a text such as "1: busy, 2: ".
func (b *testbed) listAttempts(id string) string {
	b.t.Helper()
	var texts []string
	for _, a := range b.record(id).Attempts {
		texts = append(texts, fmt.Sprintf("%d: %s", a.Number, a.Error))
	}
	return strings.Join(texts, ", ")
}

func TestNewJobWaitsForItsCancelledTwin(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		var outcomes outcomeCounter
		worker := b.keep(openApp(t.Context(), b.url, &rheo.Options{Observer: &outcomes}))
		b.run(worker, b.newHandler(worker, rheo.Policy{}), nil)
		for name, stop := range map[string]func(id string){"cancelled": func(id string) { b.cancel(id) }, "erased": func(string) { b.eraseKeys("erased") }} {
			for _, add := range []func() string{
				func() string { return b.insertNew(name) },
				func() string { return "jobs/" + b.append(unique(name))[0].ID },
			} {
				first := b.nextCall(b.insertNew(name))
				stop(first.ID)
				before := outcomes.others.Load()
				id := add()
				waitFor(t, "true", func() string { return fmt.Sprint(outcomes.others.Load() > before) })
				expect(t, b.get(id).Status, jobs.Queued)
				b.expectKeyTaken(name, id)
				first.end(errBusy)
				second := receive(t, b.calls)
				expect(t, b.get(first.ID).Status, jobs.Cancelled)
				second.end(nil)
				b.awaitJob(id, "succeeded/1")
			}
		}
	})
}

func TestCancellingTheScheduledEventCancelsTheJob(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		txs := rheo.NewTransactor(b.db, b.db.BeginTx, nil)
		id := b.insert(unique("alice"), time.Hour)
		cancelInTx := func(result error) error {
			return txs.Run(ctx, func(tx *sql.Tx) error {
				_, err := b.Stream().CancelTx(ctx, txs.Tx(tx), "alice", id)
				return errors.Join(err, result)
			})
		}
		expectError(t, cancelInTx(errBusy), errBusy, "")
		b.expectKeyTaken("alice", id)
		must(t, cancelInTx(nil))
		expect(t, b.describe(id), "cancelled/0")

		id = b.insert(unique("alice"), time.Hour)
		isCancelled, err := b.Stream().Cancel(ctx, "alice", id)
		must(t, err)
		expect(t, isCancelled, true)
		expect(t, b.describe(id), "cancelled/0")
		b.insertNew("alice")
		expect(t, b.removeOld(0), 2)

		// An event that wasn't inserted gets a row when an operator acts on it.
		reminder := Export.New("bob", "")
		reminder.ID = "first"
		_, err = b.Stream().Schedule(ctx, rheo.ScheduledEvent{Name: "reminder", Event: reminder, At: time.Now().Add(time.Hour)})
		must(t, err)
		expect(t, b.apply(b.admin().PlanCancel(ctx, withKeys("bob"))), "1 of 1")
		expect(t, b.retry(withKeys("bob")), "1 of 1")
		_, err = b.Stream().Cancel(ctx, "bob", "reminder")
		must(t, err)
		expect(t, b.describe("jobs/first"), "cancelled/0")
	})
}

func TestJobWithoutAHandlerShowsItsAttempts(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		q := b.newQueue("slow", "workers", nil, &rheo.GroupConfig{MinRetryDelay: time.Hour, MaxRetryDelay: time.Hour}, nil)
		inserted := q.insert(Import.New("", ""), 0)
		appended := "slow/" + q.append(jobs.Unique(Import.New("", "")))[0].ID
		cancelled := q.insert(Import.New("", ""), 0)
		q.cancel(cancelled)
		q.drain(succeed)
		for _, id := range []string{inserted, appended} {
			expect(t, q.describe(id), "retrying/1")
			expectText(t, q.get(id).Error, `no handler for events of type "import"`)
			expectText(t, q.listAttempts(id), "1: no handler")
		}
		expect(t, q.describe(cancelled), "cancelled/0")
		q.awaitGroup("2 unfinished, 0 dead")
	})
}

// The group's filter has the type, but this version of the program doesn't ask for it.
func TestJobThatTheProgramRefusesShowsItsAttempts(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		config := rheo.GroupConfig{Filter: rheo.Filter{Types: []string{Import.Name()}}, MinRetryDelay: time.Hour, MaxRetryDelay: time.Hour}
		id := b.newQueue("slow", "workers", nil, &config, nil).insert(Import.New("", ""), 0)
		b.app = b.openApp()
		config.Filter.Types = []string{Export.Name()}
		old := b.newQueue("slow", "workers", nil, &config, nil)
		old.drain(old.mustNotRun)
		expect(b.t, old.describe(id), "retrying/1")
		expectText(b.t, old.listAttempts(id), "1: the program's filter excludes the event")
	})
}

func TestLateSuccessReplacesTheVerdict(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		for _, c := range []struct {
			result error
			want   string
		}{{nil, "succeeded/1"}, {errBusy, "failed/1"}} {
			id := b.insertNew("alice")
			_ = b.deliver(b.fetch(), func(ctx context.Context, _ *rheo.Delivery, _ string) error {
				must(t, b.group.Seek(ctx, rheo.End))
				b.exec("UPDATE rheo_jobs SET run_at = 1, updated_at = 1") // the sweep leaves recent jobs alone
				stop := b.startWorker(rheo.Policy{}, nil)
				b.awaitJob(id, "failed/1")
				stop()
				jobs.SetResult(ctx, "late")
				return c.result
			})
			job := b.awaitJob(id, c.want)
			expect(t, job.Result == "late", c.result == nil)
			expect(t, job.Error == "", c.result == nil)
		}
	})
}

func TestRepairedJobIsQueuedAtOnce(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		for name, repair := range map[string]func(id string) error{
			"redrive": func(string) error { b.redrive(); return nil },
			"replay":  func(id string) error { _, err := b.group.Replay(ctx, rheo.Filter{IDs: []string{id}}); return err },
			"seek":    func(string) error { return b.group.Seek(ctx, rheo.Beginning) },
		} {
			id := b.insertNew(name)
			b.drain(func(context.Context, *rheo.Delivery, string) error { return rheo.Reject(errBusy) })
			expect(t, b.describe(id), "failed/1")
			must(t, repair(id))
			expect(t, name+": "+b.describe(id), name+": queued/0")
			b.expectKeyTaken(name, id)
			expect(t, b.cancel(id), true)
			b.drain(b.mustNotRun)
			b.awaitGroup("0 unfinished, 0 dead")
		}
	})
}

func TestGivenUpJobFailsAtOnce(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		id := b.insertNew("alice")
		b.drain(retryLater)
		_, err := b.group.GiveUpKey(b.t.Context(), "alice")
		must(b.t, err)
		expect(b.t, b.describe(id), "failed/1")
		b.insertNew("alice")
	})
}

// withResult returns handlers that save a result without and with CompleteTx.
func (b *testbed) withResult(result string) []work {
	return []work{
		func(ctx context.Context, _ *rheo.Delivery, _ string) error { return succeedWith(result)(ctx) },
		func(ctx context.Context, d *rheo.Delivery, args string) error {
			jobs.SetResult(ctx, result)
			return b.completeInTx(ctx, d, args)
		},
	}
}

func TestResultIsStoredWhole(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		for _, result := range []string{"a\x00b", "\xff\xfe", `'"\?$1 <é🙂>` + "\u2028", strings.Repeat("0123456789", 500_000)} {
			for _, w := range b.withResult(result) {
				id := b.insertNew("alice")
				b.drain(w)
				job := b.get(id)
				if job.Result != result || job.Error != "" {
					b.t.Errorf("got %d bytes (%.20q) and the error %q, want %d (%.20q)", len(job.Result), job.Result, job.Error, len(result), result)
				}
			}
		}
	})
}

// Without interpolateParams, MySQL chooses the types of a statement's parameters before it has seen their values.
func TestLongValuesSurvivePreparedStatements(t *testing.T) {
	onDatabases(t, []string{"mysql"}, func(b *testbed) {
		t := b.t
		b.app = b.keep(openSQL(t.Context(), b.url, "", nil))
		for _, size := range []int{20_000, 70_000, 1_000_000} {
			for _, w := range b.withResult(strings.Repeat("r", size)) {
				id := b.insert(Export.New("", strings.Repeat("a", size/2)), 0)
				b.drain(w)
				expect(t, len(b.get(id).Result), size)
				expect(t, len(b.get(id).Args), size/2+len(`""`))
			}
		}
		id := b.insertNew("alice")
		b.runWork(func(_ context.Context, d *rheo.Delivery, _ string) error {
			if d.Attempt < 15 {
				return rheo.RetryAfter(0, errors.New(strings.Repeat("e", 8000)))
			}
			return nil
		}, &rheo.ConsumerOptions{IgnoreOutages: true})
		b.awaitJob(id, "succeeded/15")
		expect(t, len(b.record(id).Attempts), 15)
	})
}

func TestRefusedResultIsLeftOut(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		result := "too long"
		switch b.kind {
		case "postgres":
			b.exec("ALTER TABLE rheo_jobs ADD CHECK (length(result) < 5)")
		case "mysql":
			result = strings.Repeat("x", 65<<20) // more than max_allowed_packet
		default:
			b.exec("CREATE TRIGGER short BEFORE UPDATE ON rheo_jobs WHEN length(new.result) > 5 BEGIN SELECT raise(ABORT, 'no'); END")
		}
		for _, w := range b.withResult(result) {
			id := b.insertNew("alice")
			b.drain(w)
			job := b.awaitJob(id, "succeeded/1")
			expect(b.t, len(job.Result), 0)
			expectText(b.t, job.Error, "the database has refused the result")
		}
	})
}

func TestOutageCostsNoResult(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		worker, logged := b.openLoggingApp(b.url)
		b.run(worker, b.newHandler(worker, rheo.Policy{}), nil)
		id := b.insertNew("alice")
		c := b.nextCall(id)
		b.exec("ALTER TABLE rheo_jobs RENAME TO away")
		c.ends <- succeedWith("done")
		logged.await(b.t, "cannot save a job")
		logged.await(b.t, "cannot compare the jobs") // by which time the save has failed many times
		b.exec("ALTER TABLE away RENAME TO rheo_jobs")
		expect(b.t, b.awaitJob(id, "succeeded/1").Result, "done")
	})
}

// With one event per hour, a job that took a turn would make the live one wait for longer than the test does.
func TestCancelledJobTakesNoTurnOfARate(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		hourly := rheo.Rate{Events: 1, Per: time.Hour}
		for i, c := range []struct {
			config  rheo.GroupConfig
			options rheo.ConsumerOptions
		}{
			{config: rheo.GroupConfig{Rate: hourly}},
			{config: rheo.GroupConfig{RatePerKey: hourly}},
			{config: rheo.GroupConfig{Rate: hourly, Ordering: rheo.OrderingKey}},
			{options: rheo.ConsumerOptions{RateLimit: 1.0 / 3600}},
		} {
			q := b.newQueue(fmt.Sprint("mail-", i), "workers", nil, &c.config, nil)
			for range 5 {
				q.cancel(q.insert(Export.New("alice", ""), 0))
			}
			id := q.insert(Export.New("alice", ""), 0)
			stop := q.runWork(succeed, &c.options)
			q.awaitJob(id, "succeeded/1")
			q.awaitGroup("0 unfinished, 0 dead")
			stop()
			expect(b.t, q.removeOld(0), 6)
		}
	})
}

func TestJobKeepsItsLastAttempts(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		q := b.newQueue("many", "workers", nil, &rheo.GroupConfig{MaxAttempts: 40}, nil)
		id := q.insertNew("alice")
		began := time.Now().Truncate(time.Microsecond)
		q.runWork(func(_ context.Context, d *rheo.Delivery, _ string) error {
			if d.Attempt < 30 {
				return rheo.RetryAfter(0, fmt.Errorf("trouble %d", d.Attempt))
			}
			if len(d.Progress) < 30 { // steps must not push out the errors
				return rheo.Continue(d.Progress + ".")
			}
			return nil
		}, &rheo.ConsumerOptions{IgnoreOutages: true})
		q.awaitJob(id, "succeeded/30")
		attempts := q.record(id).Attempts
		expect(t, len(attempts), 25)
		for i, a := range attempts {
			want := fmt.Sprint("trouble ", i+6)
			if i == 24 {
				want = ""
			}
			if a.Number != i+6 || a.Error != want || a.Process == "" || a.Duration <= 0 || a.StartedAt.Before(began) {
				t.Errorf("the attempt at index %d is %+v", i, a)
			}
			began = a.StartedAt
		}

		q.eraseKeys("alice")
		expect(t, len(q.record(id).Attempts), 25)
		expect(t, strings.Contains(q.listAttempts(id), "trouble"), false)
	})
}

func TestStateSaysWhatBecameOfTheJob(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		succeeded := b.insertNew("succeeded")
		cancelled := b.insertNew("cancelled")
		delayed := b.insert(unique("delayed"), time.Hour)
		b.cancel(cancelled)
		b.cancel(delayed)
		b.drain(succeed)
		for id, want := range map[string]string{succeeded: "finished/succeeded", cancelled: "finished/cancelled", delayed: "scheduled/cancelled"} {
			state, err := b.group.StateOf(ctx, rheo.Event{ID: id, Key: b.get(id).Key})
			must(t, err)
			expect(t, string(state.State)+"/"+state.Job, want)
			expect(t, state.JobID, id)
		}
		trace, err := b.Stream().Client().Trace(ctx, cancelled, nil)
		must(t, err)
		expectText(t, trace.Events[0].Groups[0].String(), "finished; the job was cancelled")
	})
}
