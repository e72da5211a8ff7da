package browsertest

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/jobs"
)

func (q *queue) scheduleNamed(key, name, note string) {
	q.Helper()
	e := rheo.Event{Key: key, Type: "reminder.due", Payload: rheo.JSON(map[string]string{"note": note}), Metadata: map[string]string{"tenant": "acme"}}
	_, err := q.table.Stream().Schedule(q.Context(), rheo.ScheduledEvent{Event: e, Name: name, At: time.Now().Add(time.Hour)})
	must(q.T, err)
}

func (q *queue) countScheduled() int64 {
	q.Helper()
	info, err := q.table.Stream().ScheduleInfo(q.Context())
	must(q.T, err)
	return info.Waiting
}

func TestCancelRescheduledEvent(t *testing.T) {
	t.Parallel()
	onSQLStores(t, func(q *queue) {
		q.scheduleNamed("ada", "reminder", "first")
		q.scheduleNamed("ada", "trial", "other")
		s := q.startSite()
		b := newTab(q.T, s.url, lightDesktop)
		b.open("scheduled?stream=exports")
		b.do(chromedp.SendKeys(chromedp.CSS("#name"), "reminder"+kb.Enter))
		b.waitFor(`document.querySelectorAll(".coming tbody tr").length == 1`)
		b.checkPage("scheduled-by-name")
		b.click("reminder")
		b.see(`"note": "first"`, "acme")
		b.checkPage("scheduled-event")
		b.click("Cancel…")
		b.see("Cancel this scheduled event?")
		q.scheduleNamed("ada", "reminder", "second")
		b.click("Cancel the event")
		b.see("Nothing was cancelled", "another event has been scheduled")
		b.takeFaults() // the browser logs the status 409
		b.click("Continue")
		b.see("2 scheduled events", "second")
		b.click("Cancel…")
		b.see("Cancel this scheduled event?")
		b.doubleClick("Cancel the event")
		b.see("1 scheduled event cancelled", "No scheduled event matches")

		s.get("scheduled?stream=exports&since=teatime").shows(http.StatusBadRequest, "teatime", "Events since").hides("matches")
		question := s.get("scheduled?stream=exports&key=ada&name=trial").follow("Cancel…")
		s.confirm(question).shows(http.StatusOK, "1 scheduled event cancelled")
		q.scheduleNamed("ada", "trial", strings.Repeat("long ", 10_000)+"end")
		q.startSite().confirm(question).shows(http.StatusConflict, "already been sent")
		q.startSite().get("scheduled?stream=exports").follow("<bdi>trial").hides("long end").follow("See all").shows(http.StatusOK, "long end")
		if n := q.countScheduled(); n != 1 {
			q.Errorf("%d events are scheduled", n)
		}
	})
}

func TestCancelOccurrence(t *testing.T) {
	t.Parallel()
	q := openQueue(t, "sqlite")
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() {
		if err := q.table.Stream().Repeat(ctx, "report", rheo.Every(24*time.Hour), rheo.Event{Key: "ada", Payload: []byte("{}")}); err != nil {
			t.Error(err)
		}
	})
	await.Within(t, patience, "the next occurrence", func() bool { return q.countScheduled() == 1 })
	s := q.startSite()
	question := s.get("scheduled?stream=exports").follow("Cancel…").shows(http.StatusOK, "on time anyway").hides("never", "no group")
	s.confirm(question).shows(http.StatusOK, "on time anyway")
}

func TestJobThatEntersTheSelection(t *testing.T) {
	t.Parallel()
	onSQLStores(t, func(q *queue) {
		entering := q.finish(newExport("acme", export{Customer: 1}))[0]
		leaving := q.insert(newExport("acme", export{Customer: 2}), time.Hour)
		staying := q.insert(newExport("acme", export{Customer: 3}), time.Hour)
		s := q.startSite()
		b := newTab(q.T, s.url, lightDesktop)
		b.open("jobs" + ofAcme)
		b.click("Cancel all that match…")
		b.see("Cancel 2 jobs?")
		s.confirm(s.get(jobPath(leaving)).follow("Cancel the job…")).shows(http.StatusOK, "1 job was cancelled")
		s.confirm(s.get(jobPath(entering)).follow("Run again…")).shows(http.StatusOK, "1 job was queued")
		b.doubleClick("Cancel 2 jobs")
		b.see("1 job was cancelled", "they had changed since the count: 1.")
		q.expectStatus(jobs.Queued, entering)
		q.expectStatus(jobs.Cancelled, staying)

		q.finish()
		b.open("jobs?status=succeeded")
		b.click("Retry all that match…")
		b.see("Retry 1 job?")
		s.confirm(s.get(jobPath(entering)).follow("Run again…"))
		q.finish()
		b.doubleClick("Retry 1 job")
		b.see("No job was queued", "they had changed since the count: 1.")
		q.expectStatus(jobs.Succeeded, entering)

		b.open(jobPath(entering))
		b.click("Run again…")
		b.doubleClick("Retry 1 job")
		b.see("1 job was queued to run again")
		s.get(strings.TrimPrefix(evaluate[string](b, "location.href"), s.url)).hides("was queued to run again")
	})
}

func TestCancelEventOfUniqueJob(t *testing.T) {
	t.Parallel()
	onSQLStores(t, func(q *queue) {
		s := q.startSite()
		for range 2 {
			id, isNew, err := q.table.Insert(q.Context(), jobs.Unique(newExport("acme", export{Customer: 1})), time.Hour)
			if err != nil || !isNew {
				q.Fatalf("the cancelled job keeps its twin out: %v", err)
			}
			s.confirm(q.startSite().get("scheduled?stream=exports").follow("Cancel…")).shows(http.StatusOK, "its job were cancelled")
			q.expectStatus(jobs.Cancelled, id)
		}
	})
}
