package browsertest

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/jobs"
)

func TestPeriodicJobs(t *testing.T) {
	t.Parallel()
	const html = `<img class=evil src=x>&#`
	q := openQueue(t, "sqlite")
	q.reopen("mail")
	rarely := rheo.Every(1000 * 24 * time.Hour)
	digest := newExport("acme", export{Customer: 1, Email: "ada@example.com"})
	q.table.Repeat("digest", rheo.StartingNow(rarely), jobs.Unique(jobs.WithPriority(digest, jobs.High)))
	q.table.Repeat("tidy "+html, rarely, exportType.New("", export{}))
	stop := q.startWorkers()
	await.Within(t, patience, "the first run", func() bool {
		all, _ := jobs.NewAdmin(q.client).Periodic(t.Context())
		return len(all) == 2 && all[0].Last.Status == jobs.Succeeded
	})
	stop()

	s := q.startSite()
	b := newTab(t, s.url, lightDesktop)
	b.open("jobs?stream=mail")
	b.click("Periodic jobs")
	b.see("The queue mail", "digest", "succeeded", "none on record", html)
	b.checkPage("periodic")
	b.setScreen(darkPhone)
	b.checkPage("periodic-phone")
	b.click("Run now…")
	b.see("Run this periodic job now?", "rheo jobs periodic mail --run digest --key customer-1")
	b.checkPage("periodic-run")
	b.doubleClick("Run the job")
	b.see("added as an extra run", "queued", "ada@example.com")

	question := s.get("periodic").shows(http.StatusOK, "All queues").hides("ada@").follow("Run now…")
	readOnly := startSite(t, q.client, dashboard.Options{})
	readOnly.get("periodic").shows(http.StatusOK, "rheo jobs periodic").hides("Run now")
	readOnly.confirm(question).shows(http.StatusForbidden)
	s.confirm(question).shows(http.StatusConflict, "No job was added", "has the same type and key")
	s.confirm(question).shows(http.StatusConflict, "already been sent")
	if log := s.readAudit(); strings.Count(log, "user=nadia action=run-periodic stream=mail name=digest") != 1 {
		t.Errorf("the audit log is %q", log)
	}
	s.get("find?q=digest").shows(http.StatusOK, "this periodic job").follow("mail").shows(http.StatusOK, "Next run")
	s.get("periodic?stream=exports").shows(http.StatusOK, "no periodic jobs")
	s.get("periodic?stream=mial").shows(http.StatusNotFound)
	s.get("run-periodic?stream=mail&name=other").shows(http.StatusNotFound)
	s.get("cancel-jobs?stream=mail").shows(http.StatusOK, "Cancel 1 job?")
}

func TestJobsPageNamesAnOverduePeriodicRun(t *testing.T) {
	t.Parallel()
	q := openQueue(t, "sqlite")
	q.reopen("mail")
	if err := q.table.Pause(t.Context(), "incident", time.Time{}); err != nil {
		t.Fatal(err)
	}
	q.table.Repeat("digest", rheo.StartingNow(rheo.Every(1000*24*time.Hour)), exportType.New("", export{}))
	stop := q.startWorkers()
	await.Within(t, patience, "the first run to be added", func() bool {
		all, _ := jobs.NewAdmin(q.client).Periodic(t.Context())
		return len(all) == 1 && all[0].Last.Status == jobs.Queued
	})
	stop()
	q.startSite().get("jobs").shows(http.StatusOK, "The periodic job digest has been waiting").follow("digest").shows(http.StatusOK, "incident")
}
