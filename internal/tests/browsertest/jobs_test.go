package browsertest

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/jobs"
)

// ticket is a queue with jobs in every status, about which a customer has asked.
type ticket struct {
	export   string   // customer 42's, which has succeeded at its third attempt
	acme     []string // the unfinished jobs of the tenant acme, of which the first is running
	appended string   // another job of acme, which has no row
	other    string   // an unfinished job of another tenant
}

func (q *queue) startTicket() ticket {
	q.Helper()
	var done []string
	for n := range 12 {
		done = append(done, q.insert(newExport("globex", export{Customer: 100 + n, Email: fmt.Sprintf("billing%d@globex.example", n)}), 0))
	}
	troubles := []string{"query orders: canceling statement due to statement timeout", "upload to s3://exports: 503 Slow Down"}
	t := ticket{export: q.insert(newExport("initech", export{Customer: 42, Email: "peter@initech.example", Errors: troubles}), 0)}
	failed := q.insert(newExport("globex", export{Customer: 13, Ends: "rejected"}), 0)
	t.acme = []string{
		q.insert(newExport("acme", export{Customer: 7, Ends: "never"}), 0),
		q.insert(newExport("acme", export{Customer: 8}), time.Hour),
	}
	t.other = q.insert(newExport("globex", export{Customer: 14}), 26*time.Hour)
	e := newExport("acme", export{Customer: 9})
	e.ID = "nightly/9#1"
	_, err := q.table.Stream().Schedule(q.Context(), rheo.ScheduledEvent{Event: e, At: time.Now().Add(3 * time.Hour)})
	must(q.T, err)
	t.appended = "exports/" + e.ID
	q.startWorkers()
	q.awaitStatus(jobs.Succeeded, append(done, t.export)...)
	q.awaitStatus(jobs.Failed, failed)
	q.awaitStatus(jobs.Running, t.acme[0])
	return t
}

// TestSupportTicket answers "What happened to customer 42's export? Run it again, and cancel the jobs of the tenant acme."
func TestSupportTicket(t *testing.T) {
	t.Parallel()
	q := openQueue(t, "postgres")
	ticket := q.startTicket()
	b := newTab(t, q.startSite().url, lightDesktop)
	b.open("")
	b.click("Jobs")
	b.see("All jobs")
	b.checkPage("jobs")
	checkHeader(b)
	b.do(chromedp.SendKeys(chromedp.CSS("#key"), "customer-42"+kb.Enter))
	b.see("Matching jobs")
	b.click("export")
	b.see("Attempt 3", "statement timeout", "503 Slow Down", "s3://exports/customer-42.csv", "worker-6c9f7d4b8-x2x4k")
	b.checkPage("job")

	b.click("Run again…")
	b.see("Retry 1 job?")
	b.checkPage("job-retry")
	b.doubleClick("Retry 1 job")
	b.see("1 job was queued to run again")
	b.waitFor(`document.querySelectorAll(".attempts li").length == 4 && document.querySelector("h1").innerText.includes("succeeded")`)
	b.see("Before it was run again")
	if runs := q.countRuns("customer-42"); runs != 4 {
		t.Errorf("the export has had %d attempts, want 4", runs)
	}

	b.click("Jobs")
	b.see("All jobs")
	b.do(chromedp.SendKeys(chromedp.CSS("[name=field]"), "metadata.tenant"), chromedp.SendKeys(chromedp.CSS("[name=value]"), "acme"+kb.Enter))
	b.click("Cancel all that match…")
	b.see("Cancel 3 jobs?", "2 queued, 1 running")
	b.checkPage("jobs-cancel")
	b.click("Cancel 3 jobs")
	b.see("3 jobs were cancelled. A job that was running can still succeed")
	q.awaitStatus(jobs.Cancelled, append(ticket.acme, ticket.appended)...)
	q.expectStatus(jobs.Queued, ticket.other)
}

// TestJobsOnPhone also covers the pages that mention jobs, and those of a read-only user.
func TestJobsOnPhone(t *testing.T) {
	t.Parallel()
	q := openQueue(t, "sqlite")
	ticket := q.startTicket()
	_, err := q.table.Cancel(t.Context(), ticket.acme[1])
	must(t, err)
	mail := q.openTable("mail").Stream()
	_, err = mail.Append(t.Context(), rheo.Event{Type: "notify"}, rheo.Event{Type: "notify"})
	must(t, err)
	b := newTab(t, q.startSite().url, darkPhone)
	for _, page := range []struct{ name, path, text string }{
		{"jobs-search", "jobs" + ofAcme, "2 jobs"},
		{"jobs-backlog", "jobs?stream=mail", "mail has a backlog of 2 jobs"},
		{"job-succeeded", jobPath(ticket.export), "503 Slow Down"},
		{"jobs-find", "find?q=customer-42", "See the job"},
		{"jobs-scheduled", "scheduled?stream=exports", "Its job was cancelled"},
		{"jobs-replay", "replay?stream=exports&group=workers", "will not run 13 finished jobs"},
		{"job-running", jobPath(ticket.acme[0]), "still running"},
	} {
		b.open(page.path)
		b.see(page.text)
		b.checkPage(page.name)
	}
	b.click("Cancel the job…")
	b.see("Cancel 1 job?")
	b.checkPage("job-cancel")
	b.click("Cancel 1 job")
	b.waitFor(`document.querySelector("h1").innerText.includes("cancelled")`)
	b.click("Its event")
	b.waitFor(`location.pathname.endsWith("/stream")`) // the job's page has the next text too
	b.see("the job was cancelled")
	b.checkPage("job-event")

	b.open("jobs?since=teatime")
	b.see("teatime", "Due since")
	b.checkPage("jobs-mistake")
	if faults := b.takeFaults(); len(faults) != 1 || !strings.Contains(faults[0], "status of 400") {
		t.Errorf("the browser has reported %q, want only the mistake", faults)
	}

	b = newTab(t, startSite(t, q.client, dashboard.Options{}).url, darkPhone)
	b.open("jobs?stream=exports&status=failed")
	b.see("rheo jobs retry exports --status failed")
	b.checkPage("jobs-read-only")
}

// TestHostileJob puts HTML and right-to-left marks wherever a producer or a handler can.
func TestHostileJob(t *testing.T) {
	t.Parallel()
	const html = `"'></title></pre><img class=evil src=evil.png onerror=console.log(1)>#/?&`
	const text = html + "\u202egnp.exe\r\n\r\ndata: " + html
	q := openQueue(t, "sqlite")
	q.setResult(text, text+strings.Repeat("'", 2<<20))
	e := exportType.New(text, export{Email: text, Errors: []string{text}})
	e.ID = html
	e.Metadata = map[string]string{html: text}
	_, err := q.table.Stream().Append(t.Context(), e)
	must(t, err)
	q.startWorkers()
	q.awaitStatus(jobs.Succeeded, "exports/"+html)
	b := newTab(t, q.startSite().url, darkPhone)
	check := func(page string) {
		if !b.isTrue(`!document.querySelector(".evil") && !document.body.innerText.includes("\u202e")`) {
			t.Errorf("%s has hostile text that is not escaped", page)
		}
		b.checkPage("hostile-" + page)
	}
	b.open("find?q=" + url.QueryEscape("exports/"+html))
	b.click("export")
	b.see("Attempt 2", html)
	check("job")
	b.click("Jobs with this key")
	b.see("Matching jobs", "img class=evil")
	check("jobs")
}
