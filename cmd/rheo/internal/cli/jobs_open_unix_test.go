//go:build unix

package cli

import (
	"context"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/rheocopy"
)

// These tests cover priority classes, batches and progress, on a queue from jobs.Open.

// openMail returns the queue "mail", with all priority classes.
func (s *shellOf) openMail() *testQueue {
	s.t.Helper()
	conn, err := (&app{stores: storeKinds, stderr: io.Discard}).connect(s.t.Context(), s.store, creating)
	must(s.t, err)
	s.t.Cleanup(func() { must(s.t, conn.close()) })
	q := &testQueue{shellOf: s, backend: conn.store}
	q.db, _ = s.openDatabase()
	client := rheo.New(conn.store, &rheo.Options{ProcessName: "worker-1", Logger: slog.New(slog.DiscardHandler)})
	options := &jobs.Options{Priorities: []jobs.Priority{jobs.High, jobs.Low}}
	q.table, err = jobs.Open(s.t.Context(), client, rheo.NewTransactor(q.db, q.db.BeginTx, nil), "mail", options)
	must(s.t, err)
	q.stream = q.table.Stream()
	return q
}

func newMail(key string, priority jobs.Priority) rheo.Event {
	return jobs.WithPriority(exportJob.New(key, exportArgs{}), priority)
}

func (q *testQueue) insertBatch(last rheo.Event, members ...rheo.Event) (id string, memberIDs []string) {
	q.t.Helper()
	var requests []jobs.Request
	for _, member := range members {
		requests = append(requests, jobs.Request{Event: member})
	}
	id, memberIDs, err := q.table.InsertBatch(q.t.Context(), requests, last)
	must(q.t, err)
	return id, memberIDs
}

// drain runs the jobs of all classes.
func (q *testQueue) drain() {
	q.t.Helper()
	_, err := q.table.NewConsumer(rheo.Route(jobs.Handle(q.table, exportJob, runExport, rheo.Policy{})), nil).Drain(q.t.Context())
	must(q.t, err)
}

// findSuggestion returns the part of an output that starts with purpose and ends with its command.
func findSuggestion(t *testing.T, output, purpose string) string {
	t.Helper()
	_, rest, _ := strings.Cut(output, purpose)
	at := suggestedCommand.FindStringIndex(rest)
	if at == nil {
		t.Fatalf("no command follows %q in:\n%s", purpose, output)
	}
	return rest[:at[1]]
}

func TestProgressIsShown(t *testing.T) {
	t.Parallel()
	onAnySQL(t, func(s *shellOf) {
		const progress = "412 of 900\x1b[2J\nresult      forged"
		q := s.openMail()
		id := q.insert("ada", exportArgs{})
		release := make(chan struct{})
		report := func(ctx context.Context, _ *rheo.Delivery, _ exportArgs) error {
			jobs.SetProgress(ctx, progress)
			select {
			case <-release:
			case <-s.t.Context().Done():
			}
			jobs.SetResult(ctx, "sent")
			return nil
		}
		drained := make(chan error, 1)
		go func() {
			_, err := q.table.NewConsumer(rheo.Route(jobs.Handle(q.table, exportJob, report, rheo.Policy{})), nil).Drain(s.t.Context())
			drained <- err
		}()
		await.Until(s.t, "the progress", func() bool { return s.readJob(id).Progress == progress })
		for _, args := range [][]string{{"jobs"}, {"jobs", "--json"}, {"jobs", "show", id}} {
			output := s.runInTerminal(args...).stdout
			contains(s.t, output, "running", "412 of 900")
			lacks(s.t, output, "\x1b", "\nresult      forged")
		}
		close(release)
		must(s.t, <-drained)
		lacks(s.t, s.ok("jobs"), "412 of 900")
		contains(s.t, s.ok("jobs", "show", id), "412 of 900", "sent")
	})
}

func TestWaitingJobIsShown(t *testing.T) {
	t.Parallel()
	onAnySQL(t, func(s *shellOf) {
		q := s.openMail()
		rejected := exportJob.New("eve", exportArgs{Reject: "no"})
		last, members := q.insertBatch(newMail("report", jobs.High), newMail("ada", jobs.Low), newMail("bob", jobs.Normal), rejected)
		other := q.insert("joe", exportArgs{})
		contains(s.t, s.run("jobs", "cancel", members[1]).stderr, "the job that waits for it still runs")
		s.expectJobs([]string{"mail", "--status", "waiting"}, last)

		shown := s.run("jobs", "show", last)
		contains(s.t, shown.stdout, "waiting", "2 unfinished, 0 succeeded, 0 failed, 1 cancelled")
		lacks(s.t, shown.stdout+shown.stderr, "due", "trace")
		if job := s.readJob(last); job.EventID != "" || job.Batch == nil || *job.Batch != (batchLine{Cancelled: 1, Unfinished: 2}) {
			s.t.Errorf("the waiting job is %+v", job)
		}
		listed := s.follow(findSuggestion(s.t, shown.stderr, "to list the members")).stdout
		contains(s.t, listed, members...)
		lacks(s.t, listed, last, other)
		member := s.run("jobs", "show", members[0])
		contains(s.t, s.follow(findSuggestion(s.t, member.stderr, "to see the last job")).stdout, last, "waiting")
		if got := s.readJob(members[0]).BatchID; got != last {
			s.t.Errorf("the member's batch is %q", got)
		}
		lacks(s.t, s.run("jobs", "cancel", other).stderr, "batch")

		q.drain()
		contains(s.t, s.ok("jobs", "show", last), "succeeded", "finished with 1 succeeded, 1 failed, 1 cancelled")
	})
}

func TestWaitingJobIsCancelledAndRetried(t *testing.T) {
	t.Parallel()
	onAnySQL(t, func(s *shellOf) {
		q := s.openMail()
		last, members := q.insertBatch(newMail("report", jobs.Normal), newMail("ada", jobs.Low))
		s.refused(exitFailed, "it is still waiting", "jobs", "retry", last)
		s.refused(exitUsage, "1 waiting, 1 queued", "jobs", "cancel", "mail")
		contains(s.t, s.follow(findSuggestion(s.t, s.run("jobs", "show", last).stderr, "to cancel it")).stderr, "does not cancel the members")
		s.expectStatus(jobs.Queued, members...)
		if job := s.readJob(last); job.Status != jobs.Cancelled || job.EventID != "" {
			s.t.Errorf("the cancelled job is %+v", job)
		}

		contains(s.t, s.run("jobs", "retry", last).stderr, "runs once its batch has finished")
		s.expectStatus(jobs.Waiting, last)
		q.drain()
		lacks(s.t, s.run("jobs", "retry", last).stderr, "batch")
		s.expectStatus(jobs.Queued, last)
	})
}

func TestQueueCoversItsClasses(t *testing.T) {
	t.Parallel()
	onAnySQL(t, func(s *shellOf) {
		q := s.openMail()
		high := q.insertEvent(newMail("ada", jobs.High), 0)
		normal := q.insertEvent(newMail("ada", jobs.Normal), 0)
		low := q.insertEvent(newMail("ada", jobs.Low), 0)
		s.expectJobs(nil, low, normal, high)
		s.expectJobs([]string{"mail"}, low, normal, high)
		s.expectJobs([]string{"mail:low"}, low)
		s.expectJobs([]string{"mail:normal"}, normal)
		s.refused(exitUsage, "1 unfinished job in queue mail:normal: 1 queued", "jobs", "cancel", "mail:normal")
		s.refused(exitFailed, "no such job", "jobs", "retry", "mail:normal", high)
		contains(s.t, s.ok("__complete", "jobs", "cancel", ""), "mail\nmail:high\nmail:low\n:4\n")
		s.refused(exitUsage, "3 unfinished jobs in queue mail: 3 queued", "jobs", "cancel", "mail")
		s.refused(exitUsage, "2 unfinished jobs in queues mail and mail:low: 2 queued", "jobs", "cancel", normal, low)
		s.refused(exitFailed, "no such job", "jobs", "cancel", "mail:low", high)

		s.follow(s.run("jobs", "show", high).stderr)
		s.expectStatus(jobs.Cancelled, high)
		s.ok("jobs", "retry", "mail", high)
		contains(s.t, s.ok("jobs", "cancel", "mail:low", "--confirm"), "cancelled 1 job")
		s.expectStatus(jobs.Queued, high, normal)
	})
}

func TestJobListAdmitsUndeliveredEventsOfClasses(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	q := s.openMail()
	q.insertBatch(newMail("report", jobs.Normal), newMail("ada", jobs.High))
	lacks(t, s.run("jobs", "mail").stderr, "incomplete")
	_, err := q.stream.Client().Stream("mail:low").Append(t.Context(), exportJob.New("bob", exportArgs{}))
	must(t, err)
	for _, args := range [][]string{{"jobs"}, {"jobs", "mail"}, {"jobs", "mail:low"}} {
		if notes := s.run(args...).stderr; strings.Count(notes, "may be incomplete") != 1 {
			t.Errorf("%q says:\n%s", args, notes)
		}
	}
	lacks(t, s.run("jobs", "mail:high").stderr, "incomplete")
}

func TestJobListInTerminal(t *testing.T) {
	t.Parallel()
	const reason = "upload to s3://exports/2026/customer-42.csv: 503 Slow Down, try again"
	s := newSQLite(t)
	q := s.openMail()
	q.insert("ada", exportArgs{Result: []byte("orders.csv")})
	q.insert("bob", exportArgs{Reject: reason})
	q.drain()
	cancelled := q.insert("eve", exportArgs{})
	s.ok("jobs", "cancel", cancelled)
	list := s.runInTerminal("jobs", "mail")
	contains(t, list.stdout, reason, cancelled)
	lacks(t, list.stdout+list.stderr, "orders.csv", "incomplete")
}

func TestReplayLeavesOutTheClasses(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	q := s.openMail()
	event := exportJob.New("ada", exportArgs{})
	event.ID = "e-1"
	for _, stream := range []string{"mail", "mail:low"} {
		_, err := q.stream.Client().Stream(stream).Append(t.Context(), event)
		must(t, err)
	}
	q.drain()
	replayed := s.run("replay", "mail", "workers", "--key", "ada")
	contains(t, replayed.stdout, "1 finished job will not run")
	s.follow(replayed.stderr)
	s.expectStatus(jobs.Queued, "mail/e-1")
	s.expectStatus(jobs.Succeeded, "mail:low/e-1")
}

func TestEraseCoversClassesAndWaitingJobs(t *testing.T) {
	t.Parallel()
	onAnySQL(t, func(s *shellOf) {
		q := s.openMail()
		q.insertEvent(newMail("bob", jobs.Normal), 0)
		q.insertEvent(jobs.WithPriority(exportJob.New("bob", exportArgs{Email: "7"}), jobs.High), 0)
		q.insertBatch(newMail("ada", jobs.Low), newMail("ada", jobs.High), newMail("ada", jobs.Normal))
		q.insertEvent(newMail("ada", jobs.Low), day)

		mistyped := s.run("erase", "mail", "--where", "payload.email = 7").stderr
		contains(s.t, mistyped, `1 event has the text "7"`)
		lacks(s.t, s.run("erase", "mail", "--where", "payload.email = x").stderr, "No event has")
		s.refused(exitUsage, "erases 1 event of stream mail:high, and the data of 1 job,", "erase", "mail:high", "--key", "ada")
		s.refused(exitUsage, "erases 2 events and 1 scheduled event of streams mail, mail:high and mail:low, and the data of 4 jobs",
			"erase", "mail", "--key", "ada")
		contains(s.t, s.ok("erase", "mail", "--key", "ada", "--confirm", "--json"), `"classes":["mail:high","mail:low"],"erased":3,"erased_jobs":4`)
		lacks(s.t, s.ok("jobs", "--json"), `"ada"`)

		byPosition := []string{"erase", "mail", "--key", "bob", "--where", "partition = 0"}
		s.refused(exitUsage, "erases 1 event of stream mail, and the data of 1 job,", byPosition...)
		contains(s.t, s.ok(append(byPosition, "--confirm")...), "erased 1 event of stream mail, and the data of 1 job")
		contains(s.t, s.ok("jobs", "mail:high"), "bob")
	})
}

func TestStreamCommandsNameTheOtherClasses(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	low := s.openMail().insertEvent(newMail("ada", jobs.Low), 0)
	for args, want := range map[string]string{
		"stream info mail":       "These numbers do not include streams mail:high and mail:low.",
		"stream delete mail:low": "This does not delete streams mail and mail:high.",
		"export mail -":          "This export does not include streams mail:high and mail:low.",
		"copy mail --as moved":   "This copy does not include streams mail:high and mail:low.",
	} {
		contains(t, s.run(strings.Fields(args)...).stderr, "queue mail is a separate stream", want)
	}
	contains(t, s.run("stream", "delete", "mail", "--confirm").stderr, "delete streams mail:high and mail:low first")
	s.expectJobs([]string{"mail:low"}, low)
	contains(t, s.run("stream", "delete", "mail:high", "--confirm").stderr, "does not delete streams mail and mail:low.")
	s.ok("stream", "delete", "mail:low", "--confirm")
	lacks(t, s.run("stream", "delete", "mail", "--confirm").stderr, "class")
}

func TestExportReportsWaitingJobs(t *testing.T) {
	t.Parallel()
	onAnySQL(t, func(s *shellOf) {
		q := s.openMail()
		last, _ := q.insertBatch(newMail("report", jobs.Low), newMail("ada", jobs.Normal))
		file := filepath.Join(s.t.TempDir(), "low.gz")
		notes := s.run("export", "mail:low", file).stderr
		contains(s.t, notes, "would never run in the new stream", "waiting jobs 1")
		contains(s.t, s.follow(findSuggestion(s.t, notes, "To list the waiting jobs")).stdout, last)
		contains(s.t, s.ok("export", "mail:low", file, "--json"), `"waiting_jobs":1`)
		lacks(s.t, s.run("export", "mail", file).stderr, "waiting")

		q.drain()
		r := s.run("export", "mail:low", file)
		contains(s.t, r.stdout, "1 event")
		lacks(s.t, r.stdout+r.stderr, "waiting")
	})
}

func TestCopyRefusesWaitingJobs(t *testing.T) {
	t.Parallel()
	onAnySQL(t, func(s *shellOf) {
		q := s.openMail()
		last, _ := q.insertBatch(newMail("report", jobs.Low), newMail("ada", jobs.Normal))
		commands := [][]string{{"copy", "mail", "--as", "post"}, {"copy", "mail:low", "--as", "post:low"}, {"copy", "mail:low", "--as", "post:low", "--compare"}}
		for _, args := range commands {
			s.refused(exitFailed, "let your workers finish the batches", args...)
			contains(s.t, s.follow(findSuggestion(s.t, s.run(args...).stderr, "To list the waiting jobs")).stdout, last)
		}
		s.refused(exitFailed, "there is no stream", "stream", "info", "post")

		q.drain()
		q.insertBatch(newMail("report", jobs.High), newMail("bob", jobs.Normal))
		s.follow(findSuggestion(s.t, s.run(commands[0]...).stderr, "To cancel them"))
		for _, args := range commands {
			lacks(s.t, s.ok(args...), "waiting")
		}
	})
}

func TestFollowWarnsOfWaitingJobs(t *testing.T) {
	t.Parallel()
	q := newSQLite(t).openMail()
	q.insertBatch(newMail("report", jobs.Normal), newMail("ada", jobs.Normal))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var log strings.Builder
	options := &rheocopy.Options{As: "moved", Logger: slog.New(slog.NewTextHandler(&log, nil)), Progress: func(int64, int64) { stop() }}
	_, err := rheocopy.Follow(ctx, q.backend, q.backend, "mail", options)
	must(t, err)
	contains(t, log.String(), "waiting_jobs=1")
}

func TestQueueIsMovedClassByClass(t *testing.T) {
	t.Parallel()
	from := newSQLite(t)
	to := newSQLite(t)
	q := from.openMail()
	ids := []string{q.insertEvent(newMail("ada", jobs.High), 0), q.insertEvent(newMail("bob", jobs.Normal), 0), q.insertEvent(newMail("eve", jobs.Low), 0)}
	for _, stream := range []string{"mail", "mail:high", "mail:low"} {
		from.ok("copy", stream, "--to", to.store)
	}
	to.openMail().drain()
	to.expectJobs([]string{"mail", "--status", "succeeded"}, ids[2], ids[1], ids[0])
}

func TestBatchOutputFitsTerminal(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	last, members := s.openMail().insertBatch(newMail("report", jobs.High), newMail("ada", jobs.Low))
	for _, args := range []string{
		"jobs mail", "jobs show " + last, "jobs show " + members[0], "jobs cancel mail", "erase mail --key ada", "stream info mail",
		"stream delete mail", "copy mail:high --as moved", "jobs cancel " + last, "jobs retry " + last,
	} {
		r := s.runInTerminal(strings.Fields(args)...)
		for line := range strings.SplitSeq(r.stdout+r.stderr, "\n") {
			isOneWord := !strings.Contains(strings.Trim(line, ` \`), " ") // a word is never broken
			if len([]rune(line)) > terminalWidth && !isOneWord {
				t.Errorf("%s: too wide: %s", args, line)
			}
		}
	}
}
