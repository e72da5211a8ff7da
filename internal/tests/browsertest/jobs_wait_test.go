package browsertest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// TestRunRetryingJobNow answers "Why is customer 42's export stuck?" during a pause, and leaves the job's page open.
func TestRunRetryingJobNow(t *testing.T) {
	t.Parallel()
	q := openQueue(t, "postgres")
	q.reopen("shop")
	id := q.insert(jobs.WithPriority(newExport("acme", export{Customer: 42, Email: "ada@example.com"}), jobs.Low), 0)
	q.run(rheo.Route(exportType.Handle(func(_ context.Context, d *rheo.Delivery, _ export) error {
		if d.Attempt == 1 {
			return rheo.RetryAfter(time.Hour, errors.New("503 Slow Down"))
		}
		return nil
	})))
	b := newTab(t, q.startSite().url, darkPhone)
	b.open(jobPath(id))
	b.see("The job is waiting for its next attempt. It waits until", "First due", "Priority")
	b.waitFor(`document.querySelector('a[href="queue?name=shop&group=workers"]') !== null`)
	b.checkPage("job-retrying")

	must(t, q.table.Pause(t.Context(), "<b>incident</b>", time.Time{}))
	b.see("and the queue is paused: <b>incident</b>.")
	b.click("Run now…")
	b.see("Run 1 job now?", "keeps its attempts")
	b.checkPage("job-run-now")
	b.click("Run 1 job now")
	b.see("1 job was made due. A job that is due may still wait, because the queue is paused", "The job is due, but the queue is paused")
	b.checkPage("job-paused")
	must(t, q.table.Resume(t.Context()))
	q.awaitStatus(jobs.Succeeded, id)

	b.open(jobPath(id))
	b.see("Attempt 2", "ada@example.com")
	_, err := q.table.EraseKeys(t.Context(), "customer-42")
	must(t, err)
	b.waitFor(`document.body.innerText.includes("has been erased") && !document.body.innerText.includes("ada@")`)
}
