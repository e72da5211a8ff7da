package browsertest

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/jobs"
)

// These tests cover priority classes, batches and progress, on a queue from jobs.Open.

// reopen replaces the queue's table with one from jobs.Open that has all priority classes.
func (q *queue) reopen(name string) {
	q.Helper()
	var err error
	options := &jobs.Options{Priorities: []jobs.Priority{jobs.High, jobs.Low}}
	q.table, err = jobs.Open(q.Context(), q.client, rheo.NewTransactor(q.db, q.db.BeginTx, nil), name, options)
	must(q.T, err)
}

func newMail(customer int, priority jobs.Priority) rheo.Event {
	return jobs.WithPriority(newExport("acme", export{Customer: customer}), priority)
}

func (q *queue) insertBatch(last rheo.Event, members ...rheo.Event) (id string, memberIDs []string) {
	q.Helper()
	var requests []jobs.Request
	for _, member := range members {
		requests = append(requests, jobs.Request{Event: member})
	}
	id, memberIDs, err := q.table.InsertBatch(q.Context(), requests, last)
	must(q.T, err)
	return id, memberIDs
}

// run runs the jobs with a handler until the test ends.
func (q *queue) run(handler rheo.Handler) {
	var running sync.WaitGroup
	running.Go(func() {
		if err := q.table.Run(q.Context(), handler, &rheo.ConsumerOptions{IgnoreOutages: true}); err != nil {
			q.Error(err)
		}
	})
	q.Cleanup(running.Wait)
}

// startReporting inserts a job that runs until the test ends. report sets its progress.
func (q *queue) startReporting() (id string, report func(progress string)) {
	q.Helper()
	texts := make(chan string)
	work := func(ctx context.Context, _ *rheo.Delivery, _ export) error {
		for {
			select {
			case text := <-texts:
				jobs.SetProgress(ctx, text)
			case <-q.Context().Done():
				return nil
			}
		}
	}
	id = q.insert(newMail(1, jobs.Low), 0)
	q.run(rheo.Route(jobs.Handle(q.table, exportType, work, rheo.Policy{})))
	return id, func(progress string) { texts <- progress }
}

func (q *queue) awaitProgress(id string) {
	q.Helper()
	await.Within(q.T, patience, "the job's progress", func() bool {
		job, err := q.table.Get(q.Context(), id)
		return err == nil && job.Progress != ""
	})
}

func TestProgressIsLive(t *testing.T) {
	t.Parallel()
	q := openQueue(t, "sqlite")
	q.reopen("mail")
	id, report := q.startReporting()
	report("1 of 900")
	b := newTab(t, q.startSite().url, lightDesktop)
	b.open("jobs?stream=mail")
	b.see("1 of 900")
	b.do(chromedp.SendKeys(chromedp.CSS("#key"), "half-typed"))
	report("2 of 900")
	b.see("2 of 900")

	// The row under the mouse stays where it is, and still shows its progress.
	b.pointAt(findControl("export"))
	q.insert(newMail(2, jobs.High), time.Hour)
	report("3 of 900")
	b.see("3 of 900")
	if !b.isTrue(`document.querySelectorAll(".jobs tbody tr").length == 1 && document.querySelector("#key").value == "half-typed"`) {
		t.Error("an update has moved the rows or changed the form")
	}
	b.pointAt(`document.querySelector("h1")`)
	b.see("customer-2")

	b.open(jobPath(id))
	b.see("3 of 900")
	b.checkPage("job-progress")
	report("<img class=evil src=evil.png>\u202egnp.exe\r\n\r\ndata: " + strings.Repeat("x", 500))
	check := func(page string) {
		b.see("<img class=evil")
		if !b.isTrue(`!document.querySelector(".evil") && !document.body.innerText.includes("\u202e")`) {
			t.Errorf("%s has a progress that is not escaped", page)
		}
		b.checkPage("hostile-progress-" + page)
	}
	b.setScreen(darkPhone)
	check("job")
	b.open("jobs")
	check("jobs")
}

// TestProgressArrivesSoon reports at different moments between two updates, in simulated time.
func TestProgressArrivesSoon(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const limit = 1250 * time.Millisecond
		q := openQueue(t, "sqlite")
		q.reopen("mail")
		id, report := q.startReporting()
		pages := dashboard.New(q.client, &dashboard.Options{User: asNadia, Logger: silent})
		var open sync.WaitGroup
		defer open.Wait()
		defer pages.Close()
		updates := map[string]*httptest.ResponseRecorder{"jobs": httptest.NewRecorder(), jobPath(id): httptest.NewRecorder()}
		for path, received := range updates {
			request := httptest.NewRequest(http.MethodGet, "http://localhost/"+path, http.NoBody)
			request.Header.Set("Accept", "text/event-stream")
			open.Go(func() { pages.ServeHTTP(received, request) })
		}
		for n := range 20 {
			progress := fmt.Sprint(n, " of 900")
			report(progress)
			time.Sleep(limit)
			synctest.Wait()
			for path, received := range updates {
				if !strings.Contains(received.Body.String(), ">"+progress) {
					t.Errorf("%s lacks %q after %s", path, progress, limit)
				}
			}
		}
	})
}

func TestMaskedProgress(t *testing.T) {
	t.Parallel()
	const secret = "ada@example.com"
	q := openQueue(t, "sqlite")
	q.reopen("mail")
	id, report := q.startReporting()
	report("sending to " + secret)
	q.awaitProgress(id)
	s := startSite(t, q.client, dashboard.Options{ShowPayload: func(e rheo.Event) []byte {
		return bytes.ReplaceAll(e.Payload, []byte(secret), []byte("***"))
	}})
	for _, path := range []string{"jobs", "find?q=customer-1", jobPath(id)} {
		s.get(path).shows(http.StatusOK, "sending to ***").hides(secret)
	}
}

func TestWaitingJob(t *testing.T) {
	t.Parallel()
	onSQLStores(t, func(q *queue) {
		q.reopen("mail")
		last, members := q.insertBatch(newMail(9, jobs.High), newMail(1, jobs.Low), newMail(2, jobs.Normal))
		q.insert(newMail(3, jobs.Normal), 0)
		s := q.startSite()
		list := s.get("jobs").shows(http.StatusOK, "1 waiting", "3 queued")
		if got := list.follow(`<b class="job-waiting">`).listJobs(); !slices.Equal(got, []string{last}) {
			q.Errorf("the waiting jobs are %q", got)
		}
		s.confirm(s.get(jobPath(members[1])).follow("Cancel the job…").shows(http.StatusOK, "the job that waits for it still runs"))
		page := s.get(jobPath(members[0])).follow("The last job of its batch").
			shows(http.StatusOK, "export waiting", "unfinished1", "cancelled1", "Inserted").hides("Its event", "Its trace")
		got := page.follow("List the members").listJobs()
		if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(members))) {
			q.Errorf("the members are %q, want %q", got, members)
		}

		question := page.follow("Cancel the job…").shows(http.StatusOK, "1 waiting", "does not cancel the members").hides("still runs")
		page = s.confirm(question).shows(http.StatusOK, "export cancelled", "no longer waits").hides("Its event", "Its trace")
		q.expectStatus(jobs.Queued, members[0])
		s.confirm(page.follow("Run again…")).shows(http.StatusOK, "export waiting", "runs once its batch has finished")
		q.startWorkers()
		q.awaitStatus(jobs.Succeeded, last)
		s.get(jobPath(last)).shows(http.StatusOK, "when the batch finished", "succeeded1", "cancelled1", "List the members", "Its trace")
	})
}

func TestWaitingJobOnPhone(t *testing.T) {
	t.Parallel()
	q := openQueue(t, "sqlite")
	q.reopen("mail")
	last, members := q.insertBatch(newMail(9, jobs.High), newMail(1, jobs.Low), newMail(2, jobs.Normal))
	b := newTab(t, q.startSite().url, darkPhone)
	b.open(jobPath(last))
	b.see("The job starts when all members")
	_, err := q.table.Cancel(t.Context(), members[0])
	must(t, err)
	b.waitFor(`[...document.querySelectorAll(".facts dd")].map(e => e.innerText) == "1,0,0,1"`)
	b.checkPage("job-waiting")
	b.click("List the members")
	b.see("jobs of a batch", "2 jobs", "mail · low", "customer-1", "customer-2")
	b.checkPage("jobs-members")
}

func TestListOfMembers(t *testing.T) {
	t.Parallel()
	q := openQueue(t, "sqlite")
	q.reopen("mail")
	rejected := newExport("acme", export{Customer: 1, Ends: "rejected"})
	last, members := q.insertBatch(newMail(9, jobs.High), rejected, newMail(2, jobs.Low), newMail(3, jobs.Normal))
	other := q.insert(rejected, 0)
	q.startWorkers()
	q.awaitStatus(jobs.Succeeded, last)
	q.awaitStatus(jobs.Failed, other)
	_, err := q.table.EraseKeys(t.Context(), "customer-3")
	must(t, err)
	b := newTab(t, q.startSite().url, lightDesktop)
	b.open(jobPath(last))
	b.click("List the members")
	b.see("3 jobs", "erased", "the account is closed")
	b.waitFor(`[...document.querySelectorAll(".tally b")].map(e => e.innerText) == "0,0,0,0,2,1,0"`)
	b.checkPage("jobs-errors")
	b.click("Retry all that match…")
	b.see("Retry 2 jobs?", "--batch "+last)

	// An erased job stops matching the search, while the mouse holds its row in place.
	b.open("jobs" + ofAcme)
	b.pointAt(`document.querySelector('a[href="` + jobPath(members[1]) + `" i]')`)
	_, err = q.table.EraseKeys(t.Context(), "customer-2")
	must(t, err)
	b.waitFor(`!document.body.textContent.match(/customer-2|"customer": 2/) && document.querySelectorAll(".jobs tbody tr").length == 4`)
}

func TestQueueWithClasses(t *testing.T) {
	t.Parallel()
	onSQLStores(t, func(q *queue) {
		q.reopen("mail")
		high := q.insert(newMail(1, jobs.High), 0)
		normal := q.insert(newMail(2, jobs.Normal), 0)
		low := q.insert(newMail(3, jobs.Low), 0)
		_, err := q.client.Stream("mail:low").Append(q.Context(), newExport("acme", export{Customer: 4}))
		must(q.T, err)
		s := q.startSite()
		for _, path := range []string{"jobs", "jobs?stream=mail"} {
			got := s.get(path).shows(http.StatusOK, "3 queued", "mail has a backlog of 4 jobs").listJobs()
			if !slices.Equal(got, []string{low, normal, high}) {
				q.Errorf("%s lists %q", path, got)
			}
		}
		s.get("jobs").hides(`value="mail:high"`)
		if got := s.get("jobs?stream=mail").follow("normal").shows(http.StatusOK, "rheo jobs mail:normal").listJobs(); !slices.Equal(got, []string{normal}) {
			q.Errorf("the normal jobs are %q", got)
		}
		class := s.get("jobs?stream=mail").follow("high").shows(http.StatusOK, "1 queued", "mail · high", "rheo jobs mail:high")
		s.confirm(class.follow("Cancel all that match…").shows(http.StatusOK, "Cancel 1 job?", "rheo jobs cancel mail:high").hides("batch"))
		q.expectStatus(jobs.Cancelled, high)
		q.expectStatus(jobs.Queued, normal, low)
		s.get("jobs").shows(http.StatusOK, "mail has a backlog of 3 jobs")
		s.get(jobPath(low)).follow("mail:low").shows(http.StatusOK, "rheo jobs mail:low")
	})
}

// TestStreamPagesLeaveOutClasses gives the events of two classes the same IDs.
func TestStreamPagesLeaveOutClasses(t *testing.T) {
	t.Parallel()
	onSQLStores(t, func(q *queue) {
		q.reopen("mail")
		for _, name := range []string{"mail", "mail:low"} {
			e := newExport("acme", export{Customer: 1})
			e.ID = "now"
			_, err := q.client.Stream(name).Append(q.Context(), e)
			must(q.T, err)
			e.ID = "later"
			_, err = q.client.Stream(name).Schedule(q.Context(), rheo.ScheduledEvent{Event: e, At: time.Now().Add(time.Hour)})
			must(q.T, err)
		}
		q.startWorkers()
		q.awaitStatus(jobs.Succeeded, "mail/now", "mail:low/now")
		s := q.startSite()
		s.confirm(s.get(jobPath("mail:low/later")).follow("Cancel the job…"))
		s.get("scheduled?stream=mail:low").shows(http.StatusOK, "Its job was cancelled")
		s.get("scheduled?stream=mail").shows(http.StatusOK, "later").hides("Its job")

		readOnly := startSite(q.T, q.client, dashboard.Options{})
		readOnly.get("replay?stream=mail:low&group=workers").shows(http.StatusOK, "will not run 1 finished job", "rheo jobs retry mail:low ")
		readOnly.get("replay?stream=mail&group=workers").shows(http.StatusOK, "will not run 1 finished job").hides("rheo jobs retry").
			follow("the finished jobs").shows(http.StatusOK, "Priority: any high normal low", "2 succeeded")
	})
}
