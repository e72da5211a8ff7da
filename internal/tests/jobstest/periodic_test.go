package jobstest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// fixedTimes is a schedule that ends after its last time.
type fixedTimes []time.Time

func (f fixedTimes) Next(after time.Time) time.Time {
	i := slices.IndexFunc(f, after.Before)
	if i < 0 {
		return time.Time{}
	}
	return f[i]
}

// openPeriodic returns a version of a program that has the periodic job "digest".
func (b *testbed) openPeriodic(priority jobs.Priority, times rheo.Recurrence, event rheo.Event) *mailer {
	m := b.openMailer(priority)
	m.Repeat("digest", times, jobs.WithPriority(event, priority))
	return m
}

// withNextRun selects the next run of the only periodic job.
func (b *testbed) withNextRun() jobs.Filter {
	b.t.Helper()
	all, err := b.admin().Periodic(b.t.Context())
	must(b.t, err)
	return jobs.Filter{Filter: rheo.Filter{IDs: []string{all[0].Next.ID}}}
}

func (m *mailer) classStream(priority jobs.Priority) *rheo.Stream {
	return m.client.Stream(strings.TrimSuffix("mail:"+string(priority), ":normal"))
}

// awaitClass waits for a text such as "1 scheduled, 2 appended, 0 unfinished".
func (m *mailer) awaitClass(priority jobs.Priority, want string) {
	m.t.Helper()
	stream := m.classStream(priority)
	waitFor(m.t, want, func() string {
		schedule, err := stream.ScheduleInfo(m.t.Context())
		must(m.t, err)
		events, err := rheo.Collect(stream.Query(m.t.Context(), rheo.Filter{}, nil))
		must(m.t, err)
		group, err := stream.Group("workers").Info(m.t.Context())
		must(m.t, err)
		return fmt.Sprintf("%d scheduled, %d appended, %d unfinished", schedule.Waiting, len(events), group.Unfinished)
	})
}

func TestOccurrenceRunsOnceWhenItsPriorityChanges(t *testing.T) {
	for _, c := range []struct{ from, to jobs.Priority }{{jobs.Normal, jobs.High}, {jobs.High, jobs.Normal}, {jobs.Low, jobs.High}} {
		for _, deploy := range []string{"restart", "rolling", "both", "downtime"} {
			t.Run(fmt.Sprint(c.from, " to ", c.to, ", ", deploy), func(t *testing.T) {
				inFakeTime(t, func(b *testbed) {
					log := new(workLog)
					start := func(priority jobs.Priority) (stop func()) {
						m := b.openPeriodic(priority, rheo.Every(10*time.Second), Export.New("key", "digest"))
						return m.start(m.route(log.workFor(0, nil), succeed), nil)
					}
					stopOld := start(c.from)
					passTime(15 * time.Second)
					if deploy == "restart" || deploy == "downtime" {
						stopOld()
					}
					if deploy != "downtime" {
						start(c.to)
					}
					passTime(10 * time.Second)
					if deploy == "downtime" {
						start(c.to)
					}
					if deploy == "rolling" {
						stopOld()
					}
					passTime(20 * time.Second)
					expect(b.t, log.String(), "4 digest")
				})
			})
		}
	}
}

// A program moves from Stream.Repeat, whose events aren't marked as periodic, to Table.Repeat with a priority.
func TestOccurrenceFromTheStreamRunsOnce(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		m := b.openMailer(jobs.High)
		log := new(workLog)
		for i, order := range [][]jobs.Priority{{jobs.Normal, jobs.High}, {jobs.High, jobs.Normal}} {
			for _, priority := range order {
				event := Export.New("key", "digest")
				event.ID = fmt.Sprintf("digest/2030-01-0%dT08:00:00Z", i+1)
				if priority == jobs.High {
					event.Metadata = map[string]string{"rheo_periodic": "true"}
				}
				_, err := m.classStream(priority).Append(b.t.Context(), event)
				must(b.t, err)
				m.drain(m.route(log.workFor(0, nil), succeed), nil)
			}
		}
		expect(b.t, log.String(), "2 digest")
	})
}

func TestStartingNowRunsOnceWhenItsPriorityChanges(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		times := rheo.StartingNow(fixedTimes{time.Now().Add(-time.Hour), time.Now().Add(time.Hour)})
		log := new(workLog)
		for _, priority := range []jobs.Priority{jobs.High, jobs.Normal, jobs.Low} {
			m := b.openPeriodic(priority, times, Export.New("", string(priority)))
			stop := m.start(m.route(log.workFor(0, nil), succeed), nil)
			m.awaitClass(priority, "1 scheduled, 1 appended, 0 unfinished")
			stop()
		}
		expect(b.t, log.String(), "1 high")
		expect(b.t, b.count("rheo_jobs"), 1)
	})
}

// All classes get the same occurrences at once, as they do while versions with different priorities are running.
func TestClassesRaceForOccurrences(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		const count = 40
		classes := []jobs.Priority{jobs.High, jobs.Normal, jobs.Low}
		m := b.openMailer(classes...)
		var events []rheo.Event
		for i := range count {
			event := Export.New(fmt.Sprint("key-", i), "digest")
			event.Metadata = map[string]string{"rheo_periodic": "true"} // as from Repeat
			if i%2 == 0 {
				event = jobs.Unique(event)
			}
			event.ID = fmt.Sprintf("digest/2030-01-07T08:00:00.5Z/%024x", i)
			events = append(events, event)
		}
		log := new(workLog)
		for _, priority := range classes {
			_, err := m.classStream(priority).Append(b.t.Context(), events...)
			must(b.t, err)
		}
		for range 2 {
			worker := b.openMailer(classes...)
			worker.start(worker.route(log.workFor(0, nil), succeed), &rheo.ConsumerOptions{Concurrency: 3 * count})
		}
		for _, priority := range classes {
			m.awaitClass(priority, fmt.Sprintf("0 scheduled, %d appended, 0 unfinished", count))
		}
		expect(b.t, log.String(), fmt.Sprint(count, " digest"))
		expect(b.t, b.count("rheo_jobs WHERE status = 'succeeded'"), count)
		expect(b.t, b.count("rheo_jobs"), count)
	})
}

func TestOtherJobsWithTheSameIDRunInEachClass(t *testing.T) {
	onDatabases(t, []string{"sqlite"}, func(b *testbed) {
		m := b.openMailer(jobs.High)
		for _, priority := range []jobs.Priority{jobs.High, jobs.Normal} {
			sameKey := Export.New("alice", "job")
			sameKey.ID = "invoice/7"
			otherKey := Export.New(string(priority), "job")
			otherKey.ID = "sync/2030-01-07T08:00:00Z"
			otherType := Export.New("alice", "job")
			if priority == jobs.High {
				otherType = Import.New("alice", "job")
			}
			otherType.ID = "report/2030-01-07T08:00:00Z"
			otherKey.Metadata = map[string]string{"rheo_periodic": "true"}
			otherType.Metadata = otherKey.Metadata
			otherPayload := Export.New("alice", string(priority))
			otherPayload.ID = "export/2030-01-07T08:00:00Z"
			_, err := m.classStream(priority).Append(b.t.Context(), sameKey, otherKey, otherType, otherPayload)
			must(b.t, err)
		}
		m.drain(m.route(succeed, succeed), nil)
		expect(b.t, b.count("rheo_jobs WHERE status = 'succeeded'"), 8)
	})
}

func TestOperatorActsOnAnUrgentOccurrence(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		last := time.Now().Add(-time.Hour).Truncate(time.Second).UTC()
		next := last.Add(2 * time.Hour)
		m := b.openPeriodic(jobs.High, rheo.StartingNow(fixedTimes{last, next}), Export.New("", ""))
		m.start(m.route(succeed, succeed), nil)
		m.awaitClass(jobs.High, "1 scheduled, 1 appended, 0 unfinished")
		describe := func(id string) string {
			record, err := b.admin().Get(ctx, id)
			must(t, err)
			return fmt.Sprint(record.ID, " ", record.Stream, " ", record.Status)
		}
		withID := func(id string) jobs.Filter { return jobs.Filter{Filter: rheo.Filter{IDs: []string{id}}} }

		eventID := "digest/" + last.Format(time.RFC3339)
		id := "mail/" + eventID
		expect(t, describe(id), id+" mail:high succeeded")
		for _, id := range []string{id, eventID} {
			expect(t, b.retry(withID(id)), "1 of 1")
			m.awaitClass(jobs.High, "1 scheduled, 1 appended, 0 unfinished")
		}
		m.awaitStatus(id, jobs.Succeeded)

		eventID = "digest/" + next.Format(time.RFC3339)
		id = "mail/" + eventID
		expect(t, describe(id), id+" mail:high queued")
		expect(t, describe("mail:high/"+eventID), id+" mail:high queued") // as the command asks for an event's ID
		expect(t, b.apply(b.admin().PlanCancel(ctx, withID(id))), "1 of 1")
		expect(t, b.retry(withID(id)), "1 of 1")
		expect(t, describe(id), id+" mail:high queued")
		_, err := m.classStream(jobs.High).Cancel(ctx, "", "digest")
		must(t, err)
		expect(t, describe(id), id+" mail:high cancelled")
	})
}

func TestPlanCancelsAnOccurrenceThatHasStartedMeanwhile(t *testing.T) {
	for _, priority := range []jobs.Priority{jobs.Normal, jobs.High} {
		t.Run(string(priority), func(t *testing.T) {
			inFakeTime(t, func(b *testbed) {
				m := b.openPeriodic(priority, fixedTimes{time.Now().Add(10 * time.Second)}, Export.New("key", ""))
				m.start(m.route(new(workLog).workFor(time.Minute, nil), succeed), nil)
				passTime(5 * time.Second)
				plan, err := b.admin().PlanCancel(b.t.Context(), b.withNextRun())
				passTime(10 * time.Second)
				expect(b.t, b.apply(plan, err), "1 of 1")
			})
		})
	}
}
