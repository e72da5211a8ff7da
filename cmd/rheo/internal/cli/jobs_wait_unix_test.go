//go:build unix

package cli

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo/jobs"
)

func TestPostponedJobRunsNow(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	q := s.openQueue("exports")
	first := q.insertEvent(exportJob.New("ada", exportArgs{}), day)
	q.insertEvent(exportJob.New("bob", exportArgs{}), day)
	q.insertEvent(exportJob.New("eve", exportArgs{}), day)
	shown := s.run("jobs", "show", first)
	contains(t, shown.stdout, "The job is delayed, and no worker is running.", "until  ")
	contains(t, shown.stderr, "to run it now")
	if w := s.readJob(first).Wait; w == nil || w.Cause != jobs.WaitDelay || time.Until(w.Until) < time.Hour {
		t.Errorf("the job's wait is %+v", w)
	}
	contains(t, s.run("jobs", "retry", "exports", "--confirm").stderr, "No finished job matches")

	retried := s.run("jobs", "retry", first)
	contains(t, retried.stdout, "made 1 job due now")
	contains(t, retried.stderr, "may still wait, because no worker is running")
	s.refused(exitFailed, "The job is due, but no worker", "jobs", "retry", "--id", first)
	q.expectRuns("ada")

	s.refused(exitUsage, "2 postponed jobs in queue exports: 2 queued", "jobs", "retry", "exports", "--status", "queued")
	s.ok("jobs", "retry", "exports", "--status", "queued", "--confirm")
	q.expectRuns("bob", "eve")
	s.ok("jobs", "retry", first)
	q.expectRuns("ada")
	contains(t, s.ok("jobs", "show", first), "\nrun again\nattempt 1")
}
