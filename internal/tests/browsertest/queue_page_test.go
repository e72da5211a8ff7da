package browsertest

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
)

// expectPaused checks which priorities are paused, the most urgent first.
func (q *queue) expectPaused(want string) {
	q.Helper()
	info, err := q.table.Info(q.Context())
	must(q.T, err)
	var paused []string
	for i := range info.Priorities {
		if p := &info.Priorities[i]; p.Group.Paused != "" {
			paused = append(paused, string(p.Priority))
		}
	}
	if got := strings.Join(paused, " "); got != want {
		q.Errorf("the paused priorities are %q, want %q", got, want)
	}
}

// TestQueuePage pauses a queue whose urgent jobs are using all workers, and resumes it on a phone.
func TestQueuePage(t *testing.T) {
	t.Parallel()
	q := openQueue(t, "sqlite")
	q.reopen("mail")
	var urgent []string
	for n := range 10 {
		urgent = append(urgent, q.insert(newMail(n, jobs.High), 0))
	}
	q.run(func(context.Context, *rheo.Delivery) error {
		<-q.Context().Done()
		return nil
	})
	q.awaitStatus(jobs.Running, urgent...)
	q.insert(newMail(20, jobs.Low), 0)
	q.insert(newMail(21, jobs.Normal), time.Hour)
	b := newTab(t, q.startSite().url, lightDesktop)
	b.open("")
	b.see("Busy workers")
	b.checkPage("overview-queues")
	b.click("mail")
	b.see("10 of 10 workers are busy: 10 at high priority.", "worker-6c9f7d4b8-x2x4k", "kept for 7 days")
	q.insert(newMail(22, jobs.Low), 0)
	b.waitFor(`document.querySelector(".priorities tbody:last-child td").innerText == "2"`)

	b.click("Pause…")
	b.see("Pause the queue mail?", "2 jobs are waiting", "rheo queues pause mail")
	b.do(chromedp.SendKeys(chromedp.CSS("[name=why]"), "the provider is down"))
	b.click("Pause")
	b.see("You have paused the queue.", "mail is paused", "the provider is down (nadia)")
	q.expectPaused("high normal low")
	b.checkPage("queue")

	b.setScreen(darkPhone)
	b.checkScreen("queue")
	b.click("normal")
	b.see("The queue mail is paused", "10 of 10 workers are busy", "At normal priority:")
	b.checkPage("queue-group")
	b.click("See the queue")
	b.click("Resume…")
	b.see("Resume the queue mail?")
	b.checkPage("queue-resume")
	b.click("Resume")
	b.see("You have resumed the queue.")
	q.expectPaused("")
}

func TestQueuePauseRules(t *testing.T) {
	t.Parallel()
	q := openQueue(t, "sqlite")
	q.reopen("mail")
	s := q.startSite()
	stale := s.get("queue?name=mail").follow("Pause…")
	s.confirm(s.get("queue?name=mail").follow("low").follow("Pause this priority…").shows(http.StatusOK, "Pause only the low priority?"))
	s.confirm(stale).shows(http.StatusConflict, "paused or resumed since")
	q.expectPaused("low")

	question := s.get("queue?name=mail:low").shows(http.StatusOK, "mail is paused at low priority", "Resume…").follow("Pause…")
	readOnly := startSite(t, q.client, dashboard.Options{})
	readOnly.confirm(question).shows(http.StatusForbidden)
	readOnly.get("queue?name=mail").shows(http.StatusOK, "rheo queues pause mail", "rheo queues resume mail").hides("confirm?")
	s.confirm(question).shows(http.StatusOK, "You have paused the queue.")
	s.confirm(question).shows(http.StatusConflict, "already been sent")
	q.expectPaused("high normal low")
	if log := s.readAudit(); strings.Count(log, "whole_queue=true") != 1 || !strings.Contains(log, "user=nadia action=pause stream=mail ") {
		t.Errorf("the audit log is %q", log)
	}
	s.get("queue?name=post").shows(http.StatusNotFound, "there is no queue")
	s.get("queue").shows(http.StatusBadRequest)
}

func TestQueueLeavesOutCancelledJobs(t *testing.T) {
	t.Parallel()
	q := openQueue(t, "sqlite")
	for n := range 3 {
		_, err := q.table.Cancel(t.Context(), q.insert(newExport("acme", export{Customer: n}), 0))
		must(t, err)
	}
	s := q.startSite()
	s.get("").shows(http.StatusOK, "No queue needs attention").hides("are waiting").
		follow("exports").shows(http.StatusOK, "No job is waiting.").hides("are waiting")
}

func TestListOfQueues(t *testing.T) {
	t.Parallel()
	const odd = `z <b>&"#1/%`
	q := openQueue(t, "sqlite")
	for n := range tier.Size(20, 200) {
		q.openTable(fmt.Sprint("tenant-", n))
	}
	second, err := q.openTable(odd).Stream().EnsureGroup(t.Context(), "audit", nil)
	must(t, err)
	_, err = jobs.New(t.Context(), second, rheo.NewTransactor(q.db, q.db.BeginTx, nil), nil)
	must(t, err)
	s := q.startSite()
	s.get("").shows(http.StatusOK, "more queues").hides("How far behind")
	page := s.get("jobs").follow("Queues").shows(http.StatusOK, "tenant-19", odd+" (audit)").
		follow("z &lt;b&gt;&amp;&#34;#1/% (workers)").shows(http.StatusOK, odd+" (workers) has no workers", "Other queues with this name")
	s.confirm(page.follow("Pause…").shows(http.StatusOK, "--group workers")).shows(http.StatusOK, odd+" (workers) is paused")
	if info, err := second.Info(t.Context()); err != nil || info.Paused != "" {
		t.Errorf("the other queue is paused with %q, error %v", info.Paused, err)
	}
}
