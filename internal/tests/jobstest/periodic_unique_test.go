package jobstest_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// newOccurrence returns what Table.Repeat would append for a unique job, with the given arguments.
func newOccurrence(key string, at time.Time, args string) rheo.Event {
	event := jobs.Unique(Export.New(key, args))
	event.Metadata["rheo_periodic"] = "true"
	event.Timestamp = at
	event.ID = "digest/" + at.UTC().Format(time.RFC3339Nano)
	if key != "" {
		event.ID += fmt.Sprintf("/%024x", key)
	}
	return event
}

// appendBacklog appends occurrences whose arguments are their numbers. They are a tenth of a second apart, so their IDs
// don't sort by time.
func (m *mailer) appendBacklog(priority jobs.Priority, key string, start time.Time, from, to int) (ids []string) {
	m.t.Helper()
	var events []rheo.Event
	for i := from; i < to; i++ {
		event := newOccurrence(key, start.Add(time.Duration(i)*100*time.Millisecond), fmt.Sprint("#", i))
		events = append(events, event)
		ids = append(ids, "mail/"+event.ID)
	}
	_, err := m.classStream(priority).Append(m.t.Context(), events...)
	must(m.t, err)
	return ids
}

func anHourAgo() time.Time { return time.Now().Add(-time.Hour).Truncate(time.Second) }

func TestOldestWaitingOccurrenceRuns(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		_, err := b.group.Stream().Client().EnsureStream(b.t.Context(), "mail", &rheo.StreamConfig{Partitions: 4})
		must(b.t, err)
		m := b.openMailer(jobs.High, jobs.Low)
		for _, c := range []struct {
			key                string
			processes, workers int
		}{{"one", 1, 1}, {"many", 2, 30}, {"", 2, 30}} {
			start := anHourAgo()
			oldest := m.appendBacklog(jobs.Low, c.key, start, 0, 10)[0]
			m.appendBacklog(jobs.Normal, c.key, start, 8, 20) // two are in both classes
			m.appendBacklog(jobs.High, c.key, start, 20, 30)
			log := new(workLog)
			drain := func() {
				var running sync.WaitGroup
				for range c.processes {
					worker := b.openMailer(jobs.High, jobs.Low)
					running.Go(func() {
						worker.drain(worker.route(log.workFor(0, nil), succeed), &rheo.ConsumerOptions{Concurrency: c.workers})
					})
				}
				running.Wait()
			}
			drain()
			expect(b.t, log.String(), "1 #0")
			expect(b.t, b.count("rheo_jobs WHERE status = 'cancelled' AND error = 'the job "+oldest+" has the same key'"), 29)

			m.appendBacklog(jobs.Normal, c.key, start, 30, 31) // late, but it fell due before the first one ran
			m.appendBacklog(jobs.Normal, c.key, time.Now().Add(-3100*time.Millisecond), 31, 32)
			drain()
			expect(b.t, log.String(), "1 #0, 1 #31")
		}
	})
}

func TestUniquePeriodicJobBehindBusyWorker(t *testing.T) {
	const period = 10 * time.Second
	for name, c := range map[string]struct {
		work func(m *mailer, d *rheo.Delivery) error // of the oldest
		want string
	}{
		"succeeds": {func(*mailer, *rheo.Delivery) error { return nil }, "10 100 110"},
		"fails":    {func(*mailer, *rheo.Delivery) error { return rheo.Reject(errBusy) }, "10 100 110"},
		"retries": {func(_ *mailer, d *rheo.Delivery) error {
			if d.Attempt == 1 {
				return rheo.RetryAfter(period, errBusy)
			}
			return nil
		}, "10 10 110"},
		"is cancelled": {func(m *mailer, d *rheo.Delivery) error {
			_, err := m.Cancel(m.t.Context(), "mail/"+d.ID)
			must(m.t, err)
			return errBusy
		}, "10 100 110"},
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(b *testbed) {
				start := time.Now()
				m := b.openPeriodic(jobs.Normal, rheo.Every(period), jobs.Unique(Export.New("", "")))
				m.add(Import.New("", ""))
				runs := make(chan string, 100)
				stop := m.start(m.route(func(_ context.Context, d *rheo.Delivery, _ string) error {
					runs <- fmt.Sprint(d.Timestamp.Sub(start).Seconds())
					if d.Timestamp.Sub(start) > period {
						return nil
					}
					return c.work(m, d)
				}, new(workLog).workFor(95*time.Second, nil)), &rheo.ConsumerOptions{Concurrency: 1, HandlerTimeout: time.Hour})
				passTime(115 * time.Second)
				stop()
				var got []string
				for len(runs) > 0 {
					got = append(got, <-runs)
				}
				expect(b.t, strings.Join(got, " "), c.want)
			})
		})
	}
}

func TestDuplicateOccurrencesUseUpNoRate(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		m.configure("mail", &rheo.GroupConfig{Rate: rheo.Rate{Events: 1, Per: 3 * time.Second}})
		m.Repeat("digest", rheo.Every(time.Second), unique("digest"))
		m.start(m.route(succeed, succeed), nil)
		passTime(time.Minute)
		if runs := b.count("rheo_jobs WHERE status = 'succeeded'"); runs < 14 {
			b.t.Errorf("the job has run %d times, although the rate allows 20", runs)
		}
	})
}

func TestNextOccurrenceRunsIfTheOldestWasCancelled(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		m := b.openMailer()
		ids := m.appendBacklog(jobs.Normal, "", anHourAgo(), 0, 5)
		_, err := m.Cancel(b.t.Context(), ids[0])
		must(b.t, err)
		log := new(workLog)
		m.drain(m.route(log.workFor(0, nil), succeed), nil)
		expect(b.t, log.String(), "1 #1")

		expect(b.t, b.retry(jobs.Filter{Filter: rheo.Filter{IDs: ids[3:4]}}), "1 of 1")
		m.drain(m.route(log.workFor(0, nil), succeed), nil)
		expect(b.t, log.String(), "1 #1, 1 #3")
	})
}

func TestBacklogOfStreamRepeatRunsOnce(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		ctx, cancel := context.WithTimeout(b.t.Context(), 55*time.Second)
		defer cancel()
		must(b.t, m.Stream().Repeat(ctx, "digest", rheo.Every(10*time.Second), jobs.Unique(Export.New("key", "digest"))))
		log := new(workLog)
		m.drain(m.route(log.workFor(0, nil), succeed), &rheo.ConsumerOptions{Concurrency: 1})
		expect(b.t, log.String(), "1 digest")
	})
}

func TestRestoredOccurrenceHoldsTheKeyOnlyWhenDue(t *testing.T) {
	for name, c := range map[string]struct {
		later time.Duration // the period after a deploy
		busy  time.Duration
		want  string
	}{
		"it runs":                {time.Minute, 0, "2 new"},
		"the schedule has moved": {25 * time.Second, 0, "5 new"},
		"it is in a backlog":     {time.Minute, 125 * time.Second, "1 new"},
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(b *testbed) {
				event := jobs.Unique(Export.New("key", "new"))
				m := b.openPeriodic(jobs.Normal, rheo.Every(time.Minute), event)
				stop := m.start(m.route(succeed, succeed), nil)
				passTime(time.Second)
				stop()
				expect(b.t, b.apply(b.admin().PlanCancel(b.t.Context(), b.withNextRun())), "1 of 1")
				expect(b.t, b.retry(withKeys("key")), "1 of 1")
				expect(b.t, b.count("rheo_jobs WHERE unique_key IS NOT NULL"), 0)

				m = b.openPeriodic(jobs.Normal, rheo.Every(c.later), event)
				m.add(Import.New("", ""))
				log := new(workLog)
				m.start(m.route(log.workFor(0, nil), new(workLog).workFor(c.busy, nil)), &rheo.ConsumerOptions{Concurrency: 1, HandlerTimeout: time.Hour})
				passTime(130 * time.Second)
				expect(b.t, log.String(), c.want)
				expect(b.t, b.count("rheo_jobs WHERE status = 'succeeded' AND id LIKE '%T00:01:00Z%'") == 1, c.later == time.Minute)
			})
		})
	}
}

// A restored occurrence that meets a twin is a duplicate like any other, and leaves no dead letter.
func TestRestoredOccurrenceCanBeADuplicate(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		event := jobs.Unique(Export.New("key", "digest"))
		m := b.openPeriodic(jobs.Normal, rheo.Every(time.Minute), event)
		m.start(m.route(succeed, succeed), nil)
		passTime(time.Second)
		expect(b.t, b.apply(b.admin().PlanCancel(b.t.Context(), b.withNextRun())), "1 of 1")
		expect(b.t, b.retry(withKeys("key")), "1 of 1")
		twin, _, err := m.Insert(b.t.Context(), event, time.Hour)
		must(b.t, err)
		passTime(time.Minute)
		expect(b.t, b.count("rheo_jobs WHERE status = 'cancelled' AND error = 'the job "+twin+" has the same key'"), 1)
	})
}
