package jobstest_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// longPeriod doesn't end during a test.
const longPeriod = 250 * 365 * 24 * time.Hour

func once(key string) rheo.Event { return jobs.UniquePer(Export.New(key, "args"), longPeriod) }

func (b *testbed) expectTwin(event rheo.Event, delay time.Duration, twin string) {
	b.t.Helper()
	id, isNew, err := b.Insert(b.t.Context(), event, delay)
	must(b.t, err)
	if isNew || id != twin {
		b.t.Fatalf("got the job %s, new: %v; want a duplicate of %s", id, isNew, twin)
	}
}

func TestSuccessKeepsThePeriodsKey(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		for key, w := range map[string]work{"plain": succeed, "in a transaction": b.completeInTx} {
			id := b.insert(once(key), 0)
			b.expectTwin(once(key), 0, id)
			b.drain(w)
			expect(t, b.describe(id), "succeeded/1")
			expect(t, b.removeOld(0), 0)
			b.expectTwin(once(key), 0, id)
			must(t, b.inTx(ctx, func(insert insertFunc) error {
				twin, isNew, err := insert(once(key), 0)
				must(t, err)
				expect(t, fmt.Sprint(twin, isNew), fmt.Sprint(id, false))
				_, _, err = insert(Export.New("", "after a duplicate"), time.Hour)
				return err
			}))
		}
		b.insert(unique("plain"), 0)
		b.insert(jobs.UniquePer(Export.New("plain", ""), longPeriod+time.Hour), 0)
		b.eraseKeys("plain")
		expect(t, b.count("rheo_jobs WHERE unique_key IS NOT NULL OR LENGTH(stopping_key) > 0"), 1)
		b.insert(once("plain"), 0)
	})
}

func TestInsertManyWithPeriods(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		m := b.openMailer(jobs.High)
		done := m.add(once("done"))
		m.drain(m.route(succeed, succeed), nil)
		hourly := jobs.UniquePer(Export.New("alice", ""), time.Hour)
		hour := rheo.Every(time.Hour).Next(time.Now().Add(time.Hour))
		inserted, err := m.InsertMany(t.Context(), []jobs.Request{
			{Event: hourly, At: hour},
			{Event: jobs.WithPriority(hourly, jobs.High), At: hour.Add(time.Hour - time.Microsecond)},
			{Event: hourly, At: hour.Add(time.Hour)},
			{Event: jobs.WithPriority(once("done"), jobs.High)},
			{Event: once("new")},
		})
		must(t, err)
		expect(t, inserted[1], jobs.Inserted{ID: inserted[0].ID})
		expect(t, inserted[2].IsNew, true)
		expect(t, inserted[3], jobs.Inserted{ID: done})
		m.drain(m.route(succeed, succeed), nil)
		expect(t, m.add(once("new")), inserted[4].ID)
	})
}

func TestRetryAsksForTheSamePeriod(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		failed := b.insert(once("alice"), 0)
		b.drain(reject)
		done := b.insert(once("alice"), 0)
		duplicate := "jobs/" + b.append(once("alice"))[0].ID
		b.drain(succeed)
		expect(t, b.describe(duplicate), "cancelled/1")
		b.exec("UPDATE rheo_jobs SET run_at = -1000000000000000") // in an earlier period
		expect(t, b.retry(withIDs(failed, duplicate)), "0 of 2, map[another unique job has their key:2]")
		b.redrive()
		b.drain(b.mustNotRun)
		letters, err := rheo.Collect(b.group.DeadLetters(t.Context(), rheo.Filter{}))
		must(t, err)
		expectText(t, letters[0].Reason, done+" has the same key and period")

		expect(t, b.retry(withIDs(done)), "1 of 1")
		b.cancel(done)
		expect(t, b.retry(withIDs(duplicate)), "1 of 1")
		b.expectTwin(once("alice"), 0, duplicate)
	})
}

func TestSuccessAfterCancellationTakesTheKeyIfItIsFree(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		for name, finish := range map[string]work{"plain": succeed, "in a transaction": b.completeInTx} {
			for _, isReplaced := range []bool{false, true} {
				event := once(fmt.Sprint(name, isReplaced))
				id := b.insert(event, 0)
				holder := id
				b.drain(func(ctx context.Context, d *rheo.Delivery, args string) error {
					b.cancel(id)
					if isReplaced {
						holder = b.insert(event, time.Hour)
					}
					return finish(context.WithoutCancel(ctx), d, args)
				})
				expect(b.t, b.describe(id), "succeeded/1")
				b.expectTwin(event, 0, holder)
			}
		}
	})
}

// The success can't see a twin that has yet to commit, so only the unique index refuses the key.
func TestSuccessAfterCancellationLosesARaceForTheKey(t *testing.T) {
	onDatabases(t, []string{"postgres"}, func(b *testbed) {
		id := b.insert(once("alice"), 0)
		b.startWorker(rheo.Policy{}, nil)
		c := b.nextCall(id)
		b.cancel(id)
		must(b.t, b.insertInTx(b.t.Context(), once("alice"), func() error {
			c.ends <- func(ctx context.Context) error { return b.completeInTx(context.WithoutCancel(ctx), c.Delivery, "") }
			b.awaitLockWaits(1)
			return nil
		}))
		b.awaitJob(id, "succeeded/1")
	})
}

func TestSweepGivesASuccessItsKeyBack(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		id := b.insert(once("alice"), 0)
		must(b.t, b.ackInTx(b.t.Context(), b.fetch(), ""))
		b.exec("UPDATE rheo_jobs SET status = 'running'") // as if its worker had crashed after the commit
		b.cancel(id)
		b.runWork(b.mustNotRun, nil)
		passTime(time.Minute)
		expect(b.t, b.get(id).Status, jobs.Succeeded)
		b.expectTwin(once("alice"), 0, id)
	})
}

func TestCleanUpWaitsForTheEndOfThePeriod(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		m.setMaxAge(time.Second, "mail")
		event := jobs.UniquePer(Export.New("alice", ""), 3*time.Minute)
		passTime(time.Minute)
		id := m.add(event)
		m.start(m.route(succeed, succeed), nil)
		passTime(2*time.Minute - time.Second)
		expect(b.t, m.add(event), id)
		passTime(time.Second)
		expect(b.t, m.add(event) != id, true)
		passTime(time.Minute)
		expect(b.t, m.exists(id), false)
	})
}

func TestRemovalDeletesThePeriodsKey(t *testing.T) {
	onDatabases(t, []string{"mysql"}, func(b *testbed) {
		b.insert(jobs.UniquePer(Export.New("ended", ""), time.Microsecond), 0)
		id := b.insert(once("open"), 0)
		b.append(once("open")) // a duplicate, whose removal must leave its twin's key
		b.drain(succeed)
		expect(b.t, b.removeOld(0), 2)
		expect(b.t, b.count("rheo_jobs_keys"), 1)
		b.expectTwin(once("open"), 0, id)
		must(b.t, b.Stream().Delete(b.t.Context()))
		expect(b.t, b.count("rheo_jobs")+b.count("rheo_jobs_keys"), 0)
	})
}

func TestPeriodicJobRunsOnceInEachPeriod(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		log := new(workLog)
		m := b.openPeriodic(jobs.Normal, rheo.Every(10*time.Second), jobs.UniquePer(Export.New("", "limited"), 30*time.Second))
		stop := m.start(m.route(log.workFor(0, nil), succeed), nil)
		passTime(65 * time.Second)
		stop()
		expect(b.t, log.String(), "3 limited") // after 10, 30 and 60 seconds

		m = b.openPeriodic(jobs.Normal, rheo.Every(10*time.Second), jobs.Unique(Export.New("", "plain")))
		m.start(m.route(log.workFor(0, nil), succeed), nil)
		passTime(30 * time.Second)
		expectText(b.t, log.String(), " plain")
	})
}

func TestInvalidPeriods(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		for _, period := range []time.Duration{0, -time.Hour} {
			event := jobs.UniquePer(Export.New("alice", ""), period)
			_, _, err := b.Insert(ctx, event, 0)
			expectError(t, err, rheo.ErrInvalid, "must be positive")
			m := b.openPeriodic(jobs.Normal, rheo.Every(time.Hour), event)
			expectError(t, m.Run(ctx, m.route(succeed, succeed), nil), rheo.ErrInvalid, "must be positive")

			id := "jobs/" + b.append(event)[0].ID
			b.drain(func(context.Context, *rheo.Delivery, string) error {
				b.expectKeyTaken("alice", id)
				return nil
			})
			expect(t, b.describe(id), "succeeded/1")
		}
		_, _, err := b.openMailer().InsertBatch(ctx, []jobs.Request{{Event: once("alice")}}, Export.New("", ""))
		expectError(t, err, rheo.ErrInvalid, "unique job")
	})
}
