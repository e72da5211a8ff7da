package jobstest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store"
)

func (m *mailer) record(id string) jobs.Record {
	m.t.Helper()
	record, err := jobs.NewAdmin(m.client).Get(m.t.Context(), id)
	must(m.t, err)
	return record
}

// expectWait takes the time that is left, which is 0 if the end is unknown.
func (m *mailer) expectWait(id string, cause jobs.WaitCause, left time.Duration, text string) {
	m.t.Helper()
	w := m.record(id).Wait
	if w == nil {
		m.t.Fatalf("the job doesn't wait, want the cause %s", cause)
	}
	expect(m.t, w.Cause, cause)
	expectText(m.t, w.Text, text)
	if w.Until.IsZero() != (left == 0) || left > 0 && (time.Until(w.Until)-left).Abs() > left/4 {
		m.t.Errorf("the job waits until %v, want for %v", w.Until, left)
	}
}

func (m *mailer) runNow(id string) bool {
	m.t.Helper()
	wasWaiting, err := m.RunNow(m.t.Context(), id)
	must(m.t, err)
	return wasWaiting
}

func (m *mailer) addDelayed(event rheo.Event) (id string) {
	m.t.Helper()
	id, _, err := m.Insert(m.t.Context(), event, time.Hour)
	must(m.t, err)
	return id
}

// putOff makes a job wait for an hour in the way that its arguments name.
func putOff(_ context.Context, d *rheo.Delivery, args string) error {
	switch {
	case args == "retry":
		return rheo.RetryAfter(time.Hour, errBusy)
	case args == "throttle":
		return rheo.Throttle(time.Hour)
	case d.Progress == "":
		return rheo.Continue("page 2")
	}
	return rheo.Release(time.Hour)
}

func TestRunNow(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		m := b.openMailer(jobs.Low)
		retrying := m.addCopies(3, Export.New("alice", "retry"))[1]
		snoozed := m.addCopies(3, Export.New("bob", "snooze"))[1]
		m.drain(routePlainly(putOff, putOff), nil)
		m.addDelayed(Export.New("carol", "neighbour"))
		delayed := m.addDelayed(jobs.WithPriority(jobs.Unique(Export.New("carol", "delay")), jobs.Low))
		reminder := rheo.ScheduledEvent{Name: "reminder", Event: Export.New("", "event"), At: time.Now().Add(time.Hour)}
		scheduled, err := m.Stream().Schedule(t.Context(), reminder)
		must(t, err)
		rowless := "mail/" + scheduled[0].ID

		m.expectWait(retrying, jobs.WaitRetry, time.Hour, "next attempt")
		m.expectWait(snoozed, jobs.WaitSnooze, time.Hour, "snoozed")
		m.expectWait(delayed, jobs.WaitDelay, time.Hour, "delayed")
		m.expectWait(rowless, jobs.WaitDelay, time.Hour, "delayed")
		other := m.openQueue("other")
		for _, id := range []string{retrying, snoozed, delayed, rowless} {
			_, err := other.RunNow(t.Context(), id)
			expectError(t, err, rheo.ErrNotFound, id)
			var changed atomic.Int32
			var callers sync.WaitGroup
			for range 3 {
				callers.Go(func() {
					if m.runNow(id) {
						changed.Add(1)
					}
				})
			}
			callers.Wait()
			expect(t, changed.Load(), 1)
			expect(t, m.record(id).Wait.CanRunNow, false)
		}
		expect(t, m.job(delayed).RunAt.After(time.Now()), false)
		expect(t, m.add(jobs.Unique(Export.New("carol", "twin"))), delayed)

		report := func(ctx context.Context, d *rheo.Delivery, _ string) error {
			jobs.SetResult(ctx, fmt.Sprintf("%d %s", d.Attempt, d.Progress))
			return nil
		}
		m.drain(routePlainly(report, report), nil)
		expect(t, m.countListed(jobs.Succeeded), 4)
		expect(t, m.job(retrying).Result, "2 ")
		expect(t, m.job(snoozed).Result, "1 page 2")
		expect(t, m.job(rowless).Status, jobs.Succeeded)
		expect(t, m.runNow(delayed), false)
		expect(t, b.count("rheo_scheduled"), 1)
	})
}

func TestRetryTakesPostponedJobsOnlyByStatus(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		t := b.t
		m := b.openMailer()
		m.add(Export.New("alice", "retry"))
		m.drain(routePlainly(putOff, putOff), nil)
		m.addDelayed(Export.New("bob", ""))
		m.add(Export.New("due", ""))
		filter := jobs.Filter{Streams: []string{"mail"}}
		expect(t, b.retry(filter), "0 of 0")
		filter.Statuses = []jobs.Status{jobs.Retrying}
		expect(t, b.retry(filter), "1 of 1")

		must(t, m.Pause(t.Context(), "incident", time.Time{}))
		filter.Statuses = []jobs.Status{jobs.Queued}
		plan, err := b.admin().PlanRetry(t.Context(), filter)
		must(t, err)
		outcome, err := plan.Apply(t.Context())
		must(t, err)
		expect(t, fmt.Sprint(plan.Count, outcome.Changed, outcome.Obstacles), "1 1 [the queue is paused: incident]")
	})
}

func TestRunNowLeavesAJobThatHasChanged(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		m := b.openMailer()
		ids := make(map[string]string)
		for _, key := range []string{"cancelled", "erased", "postponed", "due"} {
			ids[key] = m.addDelayed(Export.New(key, ""))
		}
		plan, err := b.admin().PlanRetry(ctx, jobs.Filter{Statuses: []jobs.Status{jobs.Queued}})
		must(t, err)
		m.cancel(ids["cancelled"])
		_, err = m.EraseKeys(ctx, "erased")
		must(t, err)
		for key, delay := range map[string]time.Duration{"postponed": 24 * time.Hour, "due": -time.Hour} {
			event := Export.New(key, "")
			event.ID = ids[key]
			_, err = m.Stream().Schedule(ctx, rheo.ScheduledEvent{Event: event, At: time.Now().Add(delay)})
			must(t, err)
		}
		_, err = m.Stream().AppendDue(ctx)
		must(t, err)

		expect(t, b.apply(plan, nil), "0 of 4, map[they had changed in the meantime:4]")
		expect(t, b.count("rheo_scheduled"), 2)
		m.expectWait(ids["postponed"], jobs.WaitDelay, 24*time.Hour, "delayed")
		expect(t, m.info().Priorities[0].Group.Unfinished, 1)
	})
}

func TestRunNowAmongManyThatAreDueTogether(t *testing.T) {
	onCountedPostgres(t, func(b *testbed, expectRows func(string, int64, func())) {
		const count = 2000
		requests := make([]jobs.Request, count)
		at := time.Now().Add(time.Hour)
		for i := range requests {
			requests[i] = jobs.Request{Event: Export.New("alice", ""), At: at}
		}
		inserted, err := b.openMailer().InsertMany(b.t.Context(), requests)
		must(b.t, err)
		filter := withIDs(inserted[count-1].ID)
		filter.Statuses = []jobs.Status{jobs.Queued}
		expectRows("running a delayed job now", count/10, func() { expect(b.t, b.retry(filter), "1 of 1") })
	})
}

func TestNextPeriodicRunKeepsToItsSchedule(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		t := b.t
		m := b.openPeriodic(jobs.Low, rheo.Every(time.Hour), Export.New("", "digest"))
		log := new(workLog)
		defer m.start(routePlainly(log.workFor(0, nil), succeed), nil)()
		passTime(time.Minute)
		id := "mail/digest/" + time.Now().Truncate(time.Hour).Add(time.Hour).UTC().Format(time.RFC3339)
		m.expectWait(id, jobs.WaitPeriodic, time.Hour, "periodic")
		expect(t, m.runNow(id), false)
		expect(t, b.retry(jobs.Filter{Statuses: []jobs.Status{jobs.Queued}}), "0 of 0")
		passTime(time.Hour)
		expect(t, log.String(), "1 digest")
	})
}

func TestWaitNamesPausesAndLimits(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		m := b.openMailer(jobs.Low)
		group := m.Stream().Group("workers")
		retrying := m.add(Export.New("alice", "retry"))
		throttled := m.add(Export.New("bob", "throttle"))
		m.expectWait(retrying, jobs.WaitNoWorker, 0, "The job is due, but no worker is running.")
		hang := new(workLog).workFor(time.Hour, nil)
		defer m.start(routePlainly(putOff, hang), &rheo.ConsumerOptions{Concurrency: 2})()
		passTime(10 * time.Second)
		expectText(t, m.record(throttled).Wait.Text, "a handler has throttled its key")
		m.expectWait(m.add(Export.New("bob", "")), jobs.WaitLimit, time.Hour, "a handler has throttled its key")

		must(t, group.Pause(ctx, "migration", time.Now().Add(time.Minute)))
		m.expectWait(retrying, jobs.WaitRetry, time.Hour, "next attempt, and its priority is paused: migration.")
		must(t, m.Pause(ctx, "incident", time.Time{}))
		m.expectWait(retrying, jobs.WaitPause, 0, "next attempt, and the queue is paused: incident.")
		must(t, m.Resume(ctx))
		must(t, group.PauseKey(ctx, "alice", "unpaid", time.Now().Add(5*time.Hour)))
		m.expectWait(retrying, jobs.WaitPause, 5*time.Hour, "its key is paused: unpaid")

		last, members := m.addBatch(Import.New("", ""), jobs.Request{Event: Import.New("carol", "")}, jobs.Request{Event: Import.New("dave", "")})
		passTime(10 * time.Second)
		expect(t, m.record(members[0]).Wait, nil)
		m.expectWait(last, jobs.WaitBatch, 0, "batch")
		expect(t, m.runNow(last), false)
		expect(t, m.runNow(members[0]), false)
		m.expectWait(m.add(jobs.WithPriority(Import.New("eve", ""), jobs.Low)), jobs.WaitFreeWorker, 0, "free worker")
	})
}

func TestWaitNamesTheLimitsOfAQueue(t *testing.T) {
	for text, config := range map[string]*rheo.GroupConfig{
		"the queue has reached its rate limit of 1/h":      {Rate: rheo.Rate{Events: 1, Per: time.Hour}},
		"the queue has reached its limit of 1 running job": {MaxConcurrent: 1},
		"behind an earlier job with its key":               {MaxPerKey: 1},
	} {
		inFakeTime(t, func(b *testbed) {
			m := b.openMailer()
			m.configure("mail", config)
			ids := m.addCopies(2, Export.New("alice", ""))
			defer m.start(routePlainly(new(workLog).workFor(time.Hour, nil), succeed), nil)()
			passTime(20 * time.Second)
			m.expectWait(ids[1], jobs.WaitLimit, 0, text)
		})
	}
}

func TestWaitForATwin(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		first := m.add(unique("alice"))
		ignoreCancellation := func(context.Context, *rheo.Delivery, string) error {
			takeTime(5 * time.Second)
			return nil
		}
		defer m.start(routePlainly(ignoreCancellation, succeed), nil)()
		passTime(time.Second)
		m.cancel(first)
		second := m.add(unique("alice"))
		passTime(time.Second)
		m.expectWait(second, jobs.WaitTwin, 0, "cancelled job")
	})
}

func TestWaitForAWorkerThatHasGone(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		id := m.add(Export.New("alice", ""))
		m.drain(routePlainly(func(context.Context, *rheo.Delivery, string) error {
			takeTime(2 * time.Minute)
			expect(b.t, m.record(id).Wait, nil)
			return rheo.Release(time.Second)
		}, succeed), nil)
		b.exec("UPDATE rheo_jobs SET status = 'running'") // as a crash leaves it
		passTime(3 * time.Minute)
		m.expectWait(id, jobs.WaitNoWorker, 0, "worker has gone, so it is waiting for another one, and no worker is running")

		// A process that has been killed keeps its lease for a while.
		st := newStore(b.url, b.db)
		defer st.Close()
		_, _, err := st.Fetch(b.t.Context(), store.FetchRequest{
			Stream: "mail", Group: "workers", Consumer: "killed", Max: 1, LeaseDuration: time.Hour,
		})
		must(b.t, err)
		passTime(3 * time.Minute)
		m.expectWait(id, jobs.WaitNoWorker, time.Hour, "has stopped reporting")
	})
}

func TestRunNowAJobThatTheBreakerHasDeferred(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		t := b.t
		m := b.openMailer()
		var ids []string
		for i := range 100 {
			ids = append(ids, m.add(Export.New(fmt.Sprint("customer-", i), "")))
		}
		var fixed atomic.Value
		defer m.start(routePlainly(func(_ context.Context, d *rheo.Delivery, _ string) error {
			if d.ID == fixed.Load() {
				return nil
			}
			return errBusy
		}, succeed), nil)()
		passTime(40 * time.Second)
		for _, id := range ids {
			w := m.record(id).Wait
			if w == nil || w.Cause != jobs.WaitBreaker || !w.CanRunNow || time.Until(w.Until) <= 20*time.Second {
				continue
			}
			expectText(t, w.Text, "circuit breaker lets only a few such jobs through, as they fail: "+errBusy.Error())
			fixed.Store(id)
			expect(t, m.runNow(id), true)
			passTime(15 * time.Second)
			// A worker has fetched the job. It has run, unless the breaker had no probe to spare and has deferred it anew.
			after := m.record(id)
			isDeferredAnew := after.Wait != nil && after.Wait.Cause == jobs.WaitBreaker && !after.Wait.Until.Equal(w.Until)
			if after.Status != jobs.Succeeded && !isDeferredAnew {
				t.Errorf("the job is %s and has the wait %+v, after %+v", after.Status, after.Wait, w)
			}
			return
		}
		t.Error("the circuit breaker has deferred no job")
	})
}

func TestAttemptsAfterARetryAreMarked(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		id := m.add(Export.New("alice", "fail"))
		m.drain(routePlainly(doAsTold, succeed), nil)
		m.retry(withIDs(id))
		m.drain(routePlainly(succeed, succeed), nil)
		attempts := m.record(id).Attempts
		expect(b.t, fmt.Sprint(attempts[0].IsRerun, attempts[1].IsRerun), "false true")
	})
}

// SQLite commits concurrent writes together, so a call that has lost its race must not fail the others.
func TestRunNowThatLosesARaceFailsNoOtherWrite(t *testing.T) {
	onDatabases(t, []string{"sqlite"}, func(b *testbed) {
		m := b.openMailer()
		inserted, err := m.InsertMany(b.t.Context(), slices.Repeat([]jobs.Request{tomorrow("")}, 20))
		must(b.t, err)
		var started atomic.Int64
		var calls sync.WaitGroup
		for _, job := range slices.Concat(inserted, inserted, inserted) {
			calls.Go(func() {
				isDue, err := m.RunNow(b.t.Context(), job.ID)
				_, _, insertErr := b.Insert(b.t.Context(), Export.New("", ""), 0)
				expect(b.t, errors.Join(err, insertErr), nil)
				if isDue {
					started.Add(1)
				}
			})
		}
		calls.Wait()
		expect(b.t, started.Load(), 20)
	})
}
