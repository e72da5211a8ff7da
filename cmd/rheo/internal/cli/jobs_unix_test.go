//go:build unix

package cli

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

func TestJobsAreFound(t *testing.T) {
	t.Parallel()
	onEachSQL(t, func(s *shellOf) {
		q := s.openQueue("exports")
		mail := s.openQueueOf("mail", "senders")
		good := q.insert("ada", exportArgs{Result: []byte("orders.csv"), Failures: 1})
		bad := q.insert("bob", exportArgs{Reject: "no such customer", Email: "bob@example.org"})
		q.work()
		letter := mail.insert("ada", exportArgs{})
		later := q.insertEvent(rheo.Event{Type: "report", Key: "ada", Metadata: map[string]string{"tenant": "acme"}}, day)
		tomorrow := time.Now().Add(time.Hour).Format(time.RFC3339)
		for args, want := range map[string][]string{
			"":                                      {later, letter, bad, good},
			"exports":                               {later, bad, good},
			"--limit 2":                             {later, letter},
			"--key ada":                             {later, letter, good},
			"--group senders":                       {letter},
			"--type report":                         {later},
			"--id " + bad:                           {bad},
			"--status failed --status succeeded":    {bad, good},
			"--since " + tomorrow:                   {later},
			"exports --before " + tomorrow:          {bad, good},
			"--where metadata.tenant=acme":          {later},
			"--where payload.email=bob@example.org": {bad},
			"--key eve":                             nil,
		} {
			s.expectJobs(strings.Fields(args), want...)
		}
		list := s.run("jobs", "exports")
		contains(s.t, list.stdout, "succeeded", "orders.csv", "no such customer")
		lacks(s.t, list.stdout+list.stderr, "trouble number", "incomplete", "stops at")
		contains(s.t, s.run("jobs", "--limit", "2").stderr, "stops at 2 jobs")
	})
}

func TestJobIsShown(t *testing.T) {
	t.Parallel()
	onAnySQL(t, func(s *shellOf) {
		q := s.openQueue("exports")
		event := exportJob.New("ada", exportArgs{Failures: 2, Result: []byte("orders.csv")})
		event.Metadata = map[string]string{"tenant": "acme"}
		id := q.insertEvent(event, 0)
		binary := q.insert("bob", exportArgs{Result: []byte("\xff\x00PDF")})
		q.work()
		shown := s.run("jobs", "show", id)
		contains(s.t, shown.stdout, "succeeded", `"failures":2`, `"tenant":"acme"`, "orders.csv",
			"attempt 1", "trouble number 1", "trouble number 2", "attempt 3", "took", "worker-1")
		job := s.readJob(id)
		if job.Result != "orders.csv" || len(job.Attempts) != 3 || job.Attempts[1].Error != "trouble number 2" || job.Attempts[2].StartedAt.IsZero() {
			s.t.Errorf("the job is %+v", job)
		}
		if job := s.readJob(binary); string(job.ResultBase64) != "\xff\x00PDF" || job.Result != "" {
			s.t.Errorf("the binary result is in %+v", job)
		}
		contains(s.t, s.ok("jobs", "--key", "bob"), "(5 bytes of binary data)")

		s.follow(shown.stderr)
		s.expectStatus(jobs.Queued, id)
		s.follow(s.run("jobs", "show", id).stderr)
		s.expectStatus(jobs.Cancelled, id)
		q.expectRuns()
	})
}

func TestJobTextsStayText(t *testing.T) {
	t.Parallel()
	const hostile = "x\x1b[2J\nresult      forged\u202e"
	s := newSQLite(t)
	q := s.openQueue("exports")
	failed := q.insert("a\x1b[2Jb", exportArgs{Reject: hostile})
	good := q.insert("ada", exportArgs{Result: []byte(hostile)})
	q.work()
	for _, args := range [][]string{{"jobs"}, {"jobs", "--json"}, {"jobs", "show", failed}, {"jobs", "show", good}, {"trace", failed}} {
		r := s.run(args...)
		contains(t, r.stdout, "forged")
		lacks(t, r.stdout+r.stderr, "\x1b", "\u202e", "\nresult      forged")
	}
	if got := s.readJob(good).Result; got != hostile {
		t.Errorf("the result is %q", got)
	}
}

func TestJobListAdmitsUndeliveredEvents(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	q := s.openQueue("exports")
	q.insert("ada", exportArgs{})
	q.insertEvent(exportJob.New("ada", exportArgs{}), day)
	lacks(t, s.run("jobs").stderr, "incomplete")
	id := q.appendJob("e-1", "bob")
	contains(t, s.run("jobs", "--key", "bob").stderr, "no matching jobs", "may be incomplete", "about 1 job had no record")
	contains(t, s.run("jobs", "--json").stderr, "may be incomplete")
	lacks(t, s.run("jobs", "--status", "failed").stderr, "incomplete")
	s.expectStatus(jobs.Queued, id)
	q.work()
	s.expectJobs([]string{"--key", "bob"}, id)
	lacks(t, s.run("jobs").stderr, "incomplete")
}

func TestNoJobs(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.createOne(s.t)
		if r := s.run("jobs"); r.code != exitDone || r.stdout != "" || !strings.Contains(r.stderr, "this store has no jobs") {
			s.t.Errorf("rheo jobs: %+v", r)
		}
		s.refused(exitFailed, `stream "n" has no jobs`, "jobs", "n")
		s.refused(exitFailed, `stream "n" has no jobs`, "jobs", "cancel", "n", "--confirm")
		s.refused(exitFailed, "this store has no jobs", "jobs", "retry", "n/1")
		s.refused(exitFailed, "this store has no jobs", "jobs", "show", "n/1")
		for _, args := range []string{"replay n g --since 1h", "group seek n g beginning", "erase n --since 1h", "export n -", "stream info n", "trace x"} {
			r := s.run(strings.Fields(args)...)
			lacks(s.t, r.stderr, "job")
		}
	})
}

func TestJobMistakesChangeNothing(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	q := s.openQueue("exports")
	s.openQueue("mail")
	id := q.insert("ada", exportArgs{Email: "ada@example.org"})
	for _, c := range []struct {
		code int
		want string
		args []string
	}{
		{exitFailed, "did you mean exports?", []string{"exprots"}},
		{exitFailed, `no group "w" runs these jobs, only workers`, []string{"--group", "w"}},
		{exitFailed, `no job with the ID "exports/x"`, []string{"show", "exports/x"}},
		{exitUsage, "must be waiting, queued, running", []string{"--status", "done"}},
		{exitUsage, "say which jobs", []string{"cancel", "--confirm"}},
		{exitUsage, "an argument is empty", []string{"cancel", "", "--key", "ada", "--confirm"}},
		{exitUsage, "has no value", []string{"cancel", "exports", "--key", "", "--confirm"}},
		{exitUsage, "has no value", []string{"cancel", "exports", "--group", "", "--confirm"}},
		{exitUsage, "must be a time", []string{"cancel", "exports", "--before", "0001-01-01", "--confirm"}},
		{exitUsage, "either as arguments or with --id", []string{"cancel", id, "--id", id}},
		{exitFailed, "did you mean exports?", []string{"cancel", "exprots", "--confirm"}},
		{exitFailed, `no stream or job "exports/x"`, []string{"cancel", id, "exports/x", "--confirm"}},
		{exitFailed, `no such job with the ID "x"`, []string{"cancel", "--id", id, "--id", "x", "--confirm"}},
		{exitFailed, "no such job", []string{"cancel", "mail", id}},
		{exitFailed, "does not match the other flags", []string{"cancel", id, "--key", "bob"}},
		{exitFailed, "no job has payload.emial", []string{"cancel", "--where", "payload.emial != ada@example.org", "--confirm"}},
		{exitFailed, "it is still queued", []string{"retry", id}},
	} {
		s.refused(c.code, c.want, append([]string{"jobs"}, c.args...)...)
	}
	q.expectRuns("ada")
	s.refused(exitFailed, "it has already succeeded", "jobs", "cancel", id)
}

func TestManyJobsAreCountedFirst(t *testing.T) {
	t.Parallel()
	onAnySQL(t, func(s *shellOf) {
		q := s.openQueue("exports")
		q.insert("ada", exportArgs{})
		q.insert("ada", exportArgs{Reject: "no"})
		q.insert("bob", exportArgs{})
		q.work()
		s.refused(exitUsage, "2 finished jobs in queue exports: 1 succeeded, 1 failed", "jobs", "retry", "exports", "--key", "ada")
		contains(s.t, s.answer("n\n", "jobs", "retry", "exports").stderr, "This runs 3 jobs again", "nothing has changed")
		q.expectRuns()
		contains(s.t, s.ok("jobs", "retry", "exports", "--key", "ada", "--group", "workers", "--confirm", "--json"),
			`{"left":0,"retried":2,"selected":{"failed":1,"succeeded":1}}`)
		q.expectRuns("ada", "ada")

		cancelled := []string{q.insert("eve", exportArgs{}), q.appendJob("e-1", "eve"), q.insertEvent(exportJob.New("eve", exportArgs{}), day)}
		q.insert("bob", exportArgs{})
		s.refused(exitUsage, "this cancels 3 jobs", "jobs", "cancel", "--key", "eve")
		contains(s.t, s.answer("y\n", "jobs", "cancel", "--key", "eve").stdout, "cancelled 3 jobs")
		s.expectStatus(jobs.Cancelled, cancelled...)
		contains(s.t, s.ok("jobs", "cancel", "exports", "--id", strings.TrimPrefix(q.appendJob("e-2", "joe"), "exports/")), "cancelled 1 job")
		q.expectRuns("bob")
		contains(s.t, s.ok("jobs", "cancel", "exports"), "cancelled 0 jobs")
	})
}

// whileAsking is the input of a user who answers yes, but only after something else has happened.
type whileAsking func()

func (happen whileAsking) Read(p []byte) (int, error) {
	happen()
	return copy(p, "y\n"), nil
}

func TestCancelKeepsToWhatItCounted(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	q := s.openQueue("exports")
	finishing := q.insert("ada", exportArgs{})
	delayed := q.insertEvent(exportJob.New("ada", exportArgs{}), day)
	var added string
	var output strings.Builder
	both := &sharedWriter{w: &output}
	a := &app{stdout: both, stderr: both, stores: storeKinds, canAsk: true, stdin: whileAsking(func() {
		q.work()
		added = q.insert("ada", exportArgs{})
	})}
	if code := a.run(t.Context(), s.args([]string{"jobs", "cancel", "--key", "ada"})); code != exitFailed {
		t.Errorf("exit %d", code)
	}
	contains(t, output.String(), "This cancels 2 jobs", "cancelled 1 job\n", "left 1 job unchanged", "because they had finished")
	s.expectStatus(jobs.Succeeded, finishing)
	s.expectStatus(jobs.Cancelled, delayed)
	s.expectStatus(jobs.Queued, added)

	r := s.run("jobs", "cancel", finishing, added, "--confirm", "--json")
	contains(t, r.stdout, `"cancelled":1`, `"left":1`)
	contains(t, r.stderr, fmt.Sprintf("%q was left because it has already succeeded", finishing))
}

func TestRunningJobIsCancelled(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	q := s.openQueue("exports")
	id := q.insert("ada", exportArgs{})
	said := make(chan result, 1)
	cancelSelf := func(ctx context.Context, _ *rheo.Delivery, _ exportArgs) error {
		said <- s.run("jobs", "cancel", id)
		<-ctx.Done()
		return ctx.Err()
	}
	_, err := q.table.NewConsumer(rheo.Route(jobs.Handle(q.table, exportJob, cancelSelf, rheo.Policy{})), nil).Drain(t.Context())
	must(t, err)
	r := <-said
	contains(t, r.stdout+r.stderr, "cancelled 1 job", "until its handler has returned")
	s.expectStatus(jobs.Cancelled, id)
}

func TestAwkwardQueueNames(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	for _, name := range []string{"show", "retry", "cancel", "periodic", "eu/exports", "-x", "it's"} {
		q := s.openQueue(name)
		first := q.insert("ada", exportArgs{})
		second := q.insert("bob", exportArgs{})
		s.expectJobs([]string{"--", name}, second, first)
		contains(t, s.follow(s.run("jobs", "show", "--", first).stderr).stdout, "cancelled 1 job")
		contains(t, s.ok("jobs", "cancel", "--confirm", "--", name), "cancelled 1 job")
		contains(t, s.ok("jobs", "retry", "--confirm", "--", name), "queued 2 jobs")
	}
	contains(t, s.follow(s.run("jobs", "retry").stderr).stdout, "retry/")

	job := s.openQueue("eu").appendJob("exports", "ada")
	ambiguous := s.run("jobs", "cancel", "eu/exports", "--confirm")
	contains(t, ambiguous.stderr, "both a stream and a job")
	contains(t, s.follow(ambiguous.stderr).stdout, "cancelled 1 job")
	s.expectStatus(jobs.Cancelled, job)
	contains(t, s.ok("jobs", "cancel", "eu/exports", "--group", "workers", "--confirm"), "cancelled 2 jobs")
}

func TestJobCompletion(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	s.createOne(t)
	s.openQueue("exports")
	s.openQueueOf("mail", "senders")
	contains(t, s.ok("__complete", "jobs", ""), "retry\t", "exports\nmail\n:4\n")
	for args, want := range map[string]string{
		"jobs cancel":             "exports\nmail\n:4\n",
		"jobs retry mail":         ":4\n",
		"jobs retry mail --group": "senders\n:4\n",
		"jobs --status":           "waiting\nqueued\nrunning\nretrying\nsucceeded\nfailed\ncancelled\n:4\n",
	} {
		if got := s.ok(append(strings.Fields("__complete "+args), "")...); got != want {
			t.Errorf("%s: %q, want %q", args, got, want)
		}
	}
}

func TestJobOutputFitsTerminal(t *testing.T) {
	t.Parallel()
	const stream = "exports-of-the-european-shop"
	s := newSQLite(t)
	q := s.openQueue(stream)
	for range jobsOnTerminal {
		q.insert("customer-7", exportArgs{})
	}
	id := q.insert("customer-42", exportArgs{Reject: strings.Repeat("the bank says no ", 20)})
	q.work()
	q.appendJob("e-1", "customer-42")
	for _, args := range []string{
		"jobs", "jobs --key customer-42", "jobs show ID", "jobs retry S", "jobs cancel ID", "jobs cancel S --confirm", "trace ID",
		"replay S workers --since 1h", "group seek S workers beginning", "erase S --key customer-7", "stream info S", "stream delete S",
	} {
		r := s.runInTerminal(strings.Fields(strings.NewReplacer("S", stream, "ID", id).Replace(args))...)
		for line := range strings.SplitSeq(r.stdout+r.stderr, "\n") {
			isOneWord := !strings.Contains(strings.Trim(line, ` \`), " ") // a word is never broken
			if len([]rune(line)) > terminalWidth && !isOneWord {
				t.Errorf("%s: too wide: %s", args, line)
			}
		}
	}
	list := s.runInTerminal("jobs")
	contains(t, list.stdout, id)
	contains(t, list.stderr, "stops at 20 jobs")
}
