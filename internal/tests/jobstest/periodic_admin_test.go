package jobstest_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// listPeriodic returns a text such as "digest key high: 00:01 succeeded, 00:02 queued" for each job.
func (b *testbed) listPeriodic() string {
	b.t.Helper()
	all, err := b.admin().Periodic(b.t.Context(), "mail")
	must(b.t, err)
	var lines []string
	for _, p := range all {
		lines = append(lines, fmt.Sprintf("%s %s %s: %s %s, %s %s",
			p.Name, p.Key, p.Priority, p.Last.RunAt.Format("15:04"), p.Last.Status, p.Next.RunAt.Format("15:04"), p.Next.Status))
	}
	return strings.Join(lines, "; ")
}

func TestListRunAndStopPeriodicJobs(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		last := time.Now().Add(-time.Hour).UTC()
		next := last.Add(2 * time.Hour)
		times := rheo.StartingNow(fixedTimes{last, next})
		m := b.openPeriodic(jobs.High, times, jobs.Unique(Export.New("ada", "of ada")))
		m.Repeat("digest", times, Export.New("bob", "of bob"))
		m.Repeat("tidy", fixedTimes{next}, Export.New("", ""))
		_, _, err := m.Insert(ctx, Export.New("ada", ""), time.Hour)
		must(t, err)
		_, err = m.Stream().Schedule(ctx, rheo.ScheduledEvent{Name: "trial", At: next, Event: rheo.Event{ID: "trial/2030-01-07T08:00:00Z"}})
		must(t, err)
		stop := m.start(m.route(succeed, succeed), nil)
		list := func() string {
			all, err := b.admin().Periodic(ctx)
			must(t, err)
			var text strings.Builder
			for _, p := range all {
				fmt.Fprintln(&text, p.Queue, p.Name, p.Key, p.Priority, p.Last.Status, p.Next.RunAt.Sub(next).Abs() < time.Millisecond)
			}
			return text.String()
		}
		const want = "mail digest ada high succeeded true\nmail digest bob normal succeeded true\nmail tidy  normal  true\n"
		waitFor(t, want, list)
		stop()

		id, isNew, err := b.admin().RunPeriodic(ctx, "mail", "digest", "ada")
		must(t, err)
		job := m.job(id)
		expect(t, fmt.Sprintln(isNew, job.Stream, job.Key, job.Args, job.Status), "true mail:high ada \"of ada\" queued\n")
		twin, isNew, err := b.admin().RunPeriodic(ctx, "mail", "digest", "ada")
		must(t, err)
		expect(t, fmt.Sprint(twin, isNew), fmt.Sprint(id, false))
		_, _, err = b.admin().RunPeriodic(ctx, "mail", "digest", "")
		expectError(t, err, rheo.ErrInvalid, "has 2 keys")
		_, _, err = b.admin().RunPeriodic(ctx, "mail", "digest", "eve")
		expectError(t, err, rheo.ErrNotFound, "eve")
		_, _, err = b.admin().RunPeriodic(ctx, "mail", "trial", "")
		expectError(t, err, rheo.ErrNotFound, "trial")

		// The plan has the extra run, the delayed job and the scheduled event.
		expect(t, b.apply(b.admin().PlanCancel(ctx, jobs.Filter{Streams: []string{"mail"}})), "3 of 3")
		expect(t, list(), want)

		api := b.openMailer()
		for _, name := range []string{"digest", "digest", "unknown"} {
			must(t, api.StopRepeating(ctx, name))
		}
		expect(t, list(), "mail tidy  normal  true\n")
	})
}

func TestPeriodicJobShowsRunsWithoutARow(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		t := b.t
		m := b.openPeriodic(jobs.Low, rheo.Every(time.Minute), Export.New("", ""))
		stop := m.start(m.route(succeed, succeed), nil)
		passTime(70 * time.Second)
		expect(t, b.listPeriodic(), "digest  low: 00:01 succeeded, 00:02 queued")
		must(t, m.Pause(t.Context(), "test", time.Time{}))
		passTime(2 * time.Minute)
		expect(t, b.listPeriodic(), "digest  low: 00:03 queued, 00:04 queued")
		expect(t, b.apply(b.admin().PlanCancel(t.Context(), jobs.Filter{Streams: []string{"mail"}})), "2 of 2")
		expect(t, b.listPeriodic(), "digest  low: 00:03 cancelled, 00:04 queued")

		expect(t, b.apply(b.admin().PlanCancel(t.Context(), b.withNextRun())), "1 of 1")
		expect(t, b.listPeriodic(), "digest  low: 00:03 cancelled, 00:04 cancelled")
		expect(t, b.retry(b.withNextRun()), "1 of 1")
		expect(t, b.apply(b.admin().PlanCancel(t.Context(), jobs.Filter{Streams: []string{"mail"}})), "0 of 0")

		stop()
		m = b.openPeriodic(jobs.High, rheo.Every(time.Hour), Export.New("", ""))
		stop = m.start(m.route(succeed, succeed), nil)
		passTime(time.Second)
		stop()
		expect(t, b.listPeriodic(), "digest  high: 00:03 cancelled, 01:00 queued")
		passTime(time.Hour)
		expect(t, b.listPeriodic(), "digest  high: 00:04 queued, 01:00 queued")
	})
}

func TestStopRepeating(t *testing.T) {
	for name, c := range map[string]struct {
		stop func(ctx context.Context, worker, api *mailer)
		want string
	}{
		"from another process": {func(ctx context.Context, _, api *mailer) { must(api.t, api.StopRepeating(ctx, "digest")) }, "1 old"},
		"from a worker":        {func(ctx context.Context, worker, _ *mailer) { must(worker.t, worker.StopRepeating(ctx, "digest")) }, "1 old"},
		"with nothing scheduled, as while a run falls due": {func(ctx context.Context, _, api *mailer) {
			_, err := api.classStream(jobs.High).Cancel(ctx, "key", "digest")
			must(api.t, err)
			must(api.t, api.StopRepeating(ctx, "digest"))
		}, "1 old"},
		"and erase": {func(ctx context.Context, _, api *mailer) {
			must(api.t, api.StopRepeating(ctx, "digest"))
			_, err := api.EraseKeys(ctx, "key")
			must(api.t, err)
		}, "1 old"},
		"and repeat anew": {func(ctx context.Context, worker, api *mailer) {
			must(api.t, api.StopRepeating(ctx, "digest"))
			worker.Repeat("digest", rheo.Every(20*time.Second), Export.New("key", "new"))
		}, "1 old, 2 new"},
		"another name": {func(ctx context.Context, _, api *mailer) { must(api.t, api.StopRepeating(ctx, "dig")) }, "4 old"},
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(b *testbed) {
				log := new(workLog)
				var worker *mailer
				for range 2 {
					worker = b.openPeriodic(jobs.High, rheo.Every(10*time.Second), Export.New("key", "old"))
					worker.start(worker.route(log.workFor(0, nil), succeed), nil)
				}
				passTime(15 * time.Second)
				c.stop(b.t.Context(), worker, b.openMailer())
				passTime(30 * time.Second)
				expect(b.t, log.String(), c.want)
			})
		})
	}
}

// pausingTimes calls pause once, between a process's look for a stop and its scheduling of the next run.
type pausingTimes struct {
	rheo.Recurrence
	pause atomic.Pointer[func()]
}

func (p *pausingTimes) Next(t time.Time) time.Time {
	if pause := p.pause.Swap(nil); pause != nil {
		(*pause)()
	}
	return p.Recurrence.Next(t)
}

func TestStopOvertakesTheNextOccurrence(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		api := b.openMailer()
		times := &pausingTimes{Recurrence: rheo.Every(time.Minute)}
		m := b.openMailer()
		m.Repeat("digest", times, Export.New("", ""))
		m.start(m.route(succeed, succeed), nil)
		passTime(59*time.Second + 900*time.Millisecond)
		stop := func() { must(b.t, api.StopRepeating(b.t.Context(), "digest")) }
		times.pause.Store(&stop)
		passTime(time.Second)
		expect(b.t, b.listPeriodic(), "")
	})
}

func TestRegistrationsEndBeforeRun(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		for _, name := range []string{"here", "there", "replaced"} {
			m.Repeat(name, rheo.Every(7*time.Second), Export.New("", name))
		}
		m.Repeat("replaced", rheo.Every(10*time.Second), Export.New("", "new"))
		must(b.t, m.StopRepeating(b.t.Context(), "here"))
		passTime(time.Second)
		must(b.t, b.openMailer().StopRepeating(b.t.Context(), "there"))
		log := new(workLog)
		m.start(m.route(log.workFor(0, nil), succeed), nil)
		passTime(20 * time.Second)
		expect(b.t, log.String(), "2 new")
	})
}
