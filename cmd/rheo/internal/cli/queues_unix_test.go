//go:build unix

package cli

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/queuehealth"
	"github.com/rheo-go/rheo/jobs"
)

func TestQueues(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	q := s.openMail()
	q.insertEvent(newMail("ada", jobs.High), 0)
	q.insertEvent(newMail("bob", jobs.Low), 0)
	q.insertEvent(newMail("cy", jobs.Low), time.Hour)
	value(q.table.Cancel(t.Context(), q.insertEvent(newMail("dee", jobs.Low), 0)))(t)
	value(q.table.Cancel(t.Context(), q.insertEvent(newMail("eve", jobs.Normal), 10*time.Millisecond)))(t) // stays scheduled when due
	expect := func(output string, patterns ...string) {
		t.Helper()
		for _, pattern := range patterns {
			if !regexp.MustCompile("(?m)" + pattern).MatchString(output) {
				t.Errorf("no match for %q in:\n%s", pattern, output)
			}
		}
	}
	all := s.ok("queues")
	expect(all, `^mail +2 .* no$`, `mail has no workers\. 2 jobs are waiting`)
	if strings.Count(all, "has no workers") != 1 || strings.Contains(all, "mail:") {
		t.Errorf("the queue is not one entry:\n%s", all)
	}

	contains(t, s.ok("queues", "pause", "mail", "--reason", "outage", "--for", "1h"), "queue mail is paused until", "outage")
	expect(s.ok("queues", "mail"), `^mail +2 .* yes$`, `^ +high +1 .* yes$`, `^ +normal +0 .* yes$`, `^ +low +1 .* yes$`, `queues resume mail$`)
	contains(t, s.ok("queues", "resume", "mail"), "queue mail is not paused")
	s.ok("group", "pause", "mail:low", "workers")
	expect(s.ok("queues"), `^mail +2 .* low$`, "mail is paused at low priority")
	var info queuehealth.Queue
	s.json(&info, "queues", "mail")
	if info.Backlog != 2 || info.Delayed != 1 || info.Paused != "" || len(info.Priorities) != 3 {
		t.Errorf("got %+v", info)
	}
	contains(t, s.ok("queues", "pause", "mail:normal", "--reason", "other"), "queue mail:normal is paused")
	expect(s.ok("queues"), `^mail +2 .* normal,low$`, `queues resume mail:low$`)
	contains(t, s.run("queues", "pause", "mail", "--for", "1h").stderr, "replaces a longer pause of mail:low")
	s.refused(exitUsage, `name its queue, "mail"`, "queues", "mail:low")
	s.refused(1, `there is no queue "post"`, "queues", "post")

	s.openQueueOf("-odd one", "first")
	s.openQueueOf("-odd one", "second")
	s.ok("queues", "pause", "--group", "second", "--", "-odd one")
	expect(s.ok("queues"), `^-odd one \(first\) .* no$`, `^-odd one \(second\) .* yes$`, `queues resume --group second -- '-odd one'$`)
}

func TestQueuesWithoutJobs(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "orders")
	if r := s.run("queues"); r.code != 0 || !strings.Contains(r.stderr, "no job queues") {
		t.Errorf("got %+v", r)
	}
}
