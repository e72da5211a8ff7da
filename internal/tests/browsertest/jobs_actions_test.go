package browsertest

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/jobs"
)

const ofAcme = "?field=metadata.tenant&op==&value=acme"

func TestRetryMatchingJobs(t *testing.T) {
	t.Parallel()
	onSQLStores(t, func(q *queue) {
		ids := q.finish(newExport("acme", export{Customer: 1}), newExport("acme", export{Customer: 2}), newExport("globex", export{Customer: 3}))
		s := q.startSite()
		question := s.get("jobs"+ofAcme).follow("Retry all that match…").
			shows(http.StatusOK, "Retry 2 jobs?", "2 succeeded", `rheo jobs retry --where 'metadata.tenant = "acme"'`)
		uncounted := q.finish(newExport("acme", export{Customer: 4}))
		s.confirm(question).shows(http.StatusOK, "2 jobs were queued to run again.")
		q.expectStatus(jobs.Queued, ids[:2]...)
		q.expectStatus(jobs.Succeeded, ids[2], uncounted[0])
		if log := s.readAudit(); !strings.Contains(log, "user=nadia action=retry-jobs") || !strings.Contains(log, "jobs=2") || !strings.Contains(log, "acme") {
			q.Errorf("the audit log is %q", log)
		}

		// The jobs match the search again once they have finished, and another instance knows nothing of the first click.
		q.finish()
		q.expectStatus(jobs.Succeeded, ids...)
		q.startSite().confirm(question).shows(http.StatusConflict, "already been sent")
		q.expectStatus(jobs.Succeeded, ids...)
		if runs := q.countRuns("customer-1"); runs != 2 {
			q.Errorf("the job has run %d times", runs)
		}
	})
}

func TestCancelMatchingJobs(t *testing.T) {
	t.Parallel()
	onSQLStores(t, func(q *queue) {
		finishing := q.insert(newExport("acme", export{Customer: 1}), 0)
		delayed := q.insert(newExport("acme", export{Customer: 2}), time.Hour)
		other := q.insert(newExport("globex", export{Customer: 3}), time.Hour)
		s := q.startSite()
		question := s.get("jobs"+ofAcme).follow("Cancel all that match…").shows(http.StatusOK, "Cancel 2 jobs?")
		q.finish()
		uncounted := q.insert(newExport("acme", export{Customer: 4}), time.Hour)
		s.confirm(question).shows(http.StatusOK, "1 job was cancelled", "left because they had changed since the count: 1.")
		s.confirm(question).shows(http.StatusConflict, "already been sent")
		q.expectStatus(jobs.Succeeded, finishing)
		q.expectStatus(jobs.Cancelled, delayed)
		q.expectStatus(jobs.Queued, other, uncounted)
	})
}

func TestMoreJobsThanCounted(t *testing.T) {
	t.Parallel()
	onSQLStores(t, func(q *queue) {
		ids := []string{q.insert(newExport("acme", export{Customer: 1}), 0), q.insert(newExport("acme", export{Customer: 2}), 0)}
		s := q.startSite()
		_, fields := s.get("cancel-jobs?key=customer-1").readForm()
		s.send(http.MethodPost, "cancel-jobs"+ofAcme, fields, nil).shows(http.StatusOK, "1 job was cancelled.")
		q.expectStatus(jobs.Queued, ids[1])
		s.confirm(s.get("cancel-jobs"+ofAcme)).shows(http.StatusOK, "1 job was cancelled.")
		s.get("cancel-jobs"+ofAcme).shows(http.StatusOK, "No job to cancel").hides(`method="post"`)
	})
}

func TestRefusedJobActions(t *testing.T) {
	t.Parallel()
	q := openQueue(t, "sqlite")
	id := q.insert(newExport("acme", export{Customer: 1}), 0)
	s := q.startSite()
	action, fields := s.get("cancel-jobs?stream=exports").readForm()
	s.send(http.MethodPost, action, nil, nil).shows(http.StatusBadRequest, "count them again")
	s.send(http.MethodPost, "cancel-jobs", fields, nil).shows(http.StatusBadRequest, "No job is selected")
	s.send(http.MethodPost, action+"&error=refused", fields, nil).shows(http.StatusBadRequest)
	s.send(http.MethodPost, action, fields, http.Header{"Sec-Fetch-Site": {"cross-site"}}).shows(http.StatusForbidden, "another website")

	readOnly := startSite(t, q.client, dashboard.Options{})
	readOnly.send(http.MethodPost, action, fields, nil).shows(http.StatusForbidden, "read-only")
	readOnly.get(action).shows(http.StatusOK, "Cancel 1 job?", "rheo jobs cancel exports").hides(`method="post"`)
	readOnly.get("jobs?key=customer-1").shows(http.StatusOK, "rheo jobs retry --key customer-1", "rheo jobs cancel --key customer-1").hides("cancel-jobs")
	readOnly.get(jobPath(id)).shows(http.StatusOK, "rheo jobs cancel exports --id "+id).hides("cancel-jobs")
	q.expectStatus(jobs.Queued, id)
	if log := s.readAudit() + readOnly.readAudit(); log != "" {
		t.Errorf("the audit log is %q", log)
	}
}
