//go:build unix

package cli

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store"
)

// trimAll removes all events of the queue, as retention would, and leaves the rows.
func (q *testQueue) trimAll() {
	q.t.Helper()
	info, err := q.stream.Info(q.t.Context())
	must(q.t, err)
	_, err = q.backend.Trim(q.t.Context(), store.TrimRequest{Stream: info.Name, Through: info.Last, Limit: store.MaxBatch})
	must(q.t, err)
	if left := q.ok("query", q.stream.Name()); left != "" {
		q.t.Fatalf("the stream still has:\n%s", left)
	}
}

func TestTraceAndWaitTellOfTheJob(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	q := s.openQueue("exports")
	good := q.insert("ada", exportArgs{Result: []byte("orders.csv")})
	cancelled := q.insert("bob", exportArgs{})
	s.ok("jobs", "cancel", cancelled)
	q.expectRuns("ada")

	contains(t, s.ok("trace", cancelled), "the job was cancelled")
	contains(t, s.ok("trace", cancelled, "--json"), `"job":"cancelled"`)
	contains(t, s.follow(s.run("trace", good).stderr).stdout, "orders.csv")
	contains(t, s.ok("wait", "exports", "workers", "--id", good), "has finished", "succeeded")
	waited := s.ok("wait", "exports", "workers", "--id", cancelled)
	contains(t, waited, "the job was cancelled")
	lacks(t, waited, "has finished")

	q.trimAll()
	for _, text := range []string{good, "ada"} {
		contains(t, s.follow(s.run("trace", text).stderr).stdout, "orders.csv")
	}
}

func TestReplayNamesTheJobsThatWontRun(t *testing.T) {
	t.Parallel()
	onAnySQL(t, func(s *shellOf) {
		q := s.openQueue("exports")
		q.insert("ada", exportArgs{}) // its event will be gone, so the replay doesn't cover it
		q.work()
		q.trimAll()
		q.insert("ada", exportArgs{})
		s.ok("jobs", "cancel", q.insert("ada", exportArgs{}))
		q.insert("ada", exportArgs{Reject: "no"})
		q.insert("bob", exportArgs{})
		q.work()

		replayed := s.runInTerminal("replay", "exports", "workers", "--key", "ada")
		contains(s.t, strings.ReplaceAll(replayed.stdout, "\n", " "), "3 events", "but 2 finished jobs will not run")
		q.expectRuns("ada")
		contains(s.t, s.follow(replayed.stderr).stdout, "queued 2 jobs")
		q.expectRuns("ada", "ada")

		var result struct {
			FinishedJobs int    `json:"finished_jobs"`
			RetryCommand string `json:"retry_command"`
		}
		must(s.t, json.Unmarshal([]byte(s.ok("replay", "exports", "workers", "--key", "bob", "--json")), &result))
		if result.FinishedJobs != 1 {
			s.t.Errorf("the result is %+v", result)
		}
		q.expectRuns()
		s.follow("  " + result.RetryCommand)
		q.expectRuns("bob")
		contains(s.t, s.run("group", "seek", "exports", "workers", "beginning").stderr, "rheo jobs retry")
	})
}

func TestReplayOfManyJobsNamesExactlyThose(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	q := s.openQueue("exports")
	q.insert("old", exportArgs{})
	q.work()
	q.trimAll()
	var keys []string
	for i := range fewJobIDs + 2 {
		keys = append(keys, fmt.Sprint("key-", i+10))
		q.insert(keys[i], exportArgs{})
		if i == 3 {
			q.insert("other", exportArgs{})
		}
	}
	q.work()

	byFlags := s.run("replay", "exports", "workers", "--where", "key != other", "--where", "sequence > 0").stderr
	lacks(t, byFlags, "--id")
	q.insert("new", exportArgs{})
	q.expectRuns("new")
	s.follow(byFlags)
	q.expectRuns(keys...)

	byID := s.run("replay", "exports", "workers", "--where", "sequence != 6", "--where", "key != new").stderr
	contains(t, byID, "--id")
	s.follow(byID)
	q.expectRuns(keys...)
}

func TestReplayOfSkippedEventsWarnsOfFinishedJobs(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	q := s.openQueue("exports")
	s.ok("group", "set", "exports", "workers", "--type", "other")
	q.appendJob("e-1", "ada")
	q.expectRuns()
	s.ok("group", "set", "exports", "workers", "--type", "export")
	contains(t, s.run("replay", "exports", "workers", "--skipped").stderr, "rheo jobs retry")
	q.expectRuns("ada")
}

func TestJobsOfEventsComeInBatches(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const n = idsPerQuery + 1
	s := newSQLite(t)
	s.openQueue("exports")
	s.stdin = strings.Repeat("{}\n", n)
	s.ok("append", "exports")
	s.ok("jobs", "cancel", "exports", "--confirm")
	contains(t, s.ok("replay", "exports", "workers", "--since", "1h"), countOf(n, "finished job"))
	contains(t, s.ok("erase", "exports", "--since", "1h", "--confirm"), "the data of "+countOf(n, "job"))
}

func TestCancelOfScheduledEventCancelsItsJob(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	q := s.openQueue("exports")
	first := q.insertEvent(exportJob.New("ada", exportArgs{}), day)
	second := q.insertEvent(exportJob.New("ada", exportArgs{}), day)
	contains(t, s.ok("trace", first), "the job is queued")
	contains(t, s.ok("cancel", "exports", first), "cancelled the job "+first)
	contains(t, s.ok("cancel", "exports", second, "--key", "ada", "--json"), `"job_id":"`+second)
	s.expectStatus(jobs.Cancelled, first, second)

	third := q.insertEvent(exportJob.New("ada", exportArgs{}), day)
	s.ok("jobs", "cancel", third)
	contains(t, s.ok("trace", third), "the job was cancelled")
	lacks(t, s.ok("cancel", "exports", third), "cancelled the job")
}

func TestEraseCoversJobs(t *testing.T) {
	t.Parallel()
	onEachSQL(t, func(s *shellOf) {
		q := s.openQueue("exports")
		ada := q.insert("ada", exportArgs{Email: "ada@example.org", Result: []byte("for ada")})
		bob := q.insert("bob", exportArgs{Email: "bob@example.org"})
		q.work()
		q.trimAll()
		s.refused(exitFailed, "no job has payload.emial", "erase", "exports", "--where", "payload.emial != x", "--confirm")
		q.insert("ada", exportArgs{})

		s.refused(exitUsage, "erases 1 event of stream exports, and the data of 2 jobs", "erase", "exports", "--key", "ada")
		contains(s.t, s.ok("erase", "exports", "--key", "ada", "--confirm"), "erased 1 event of stream exports, and the data of 2 jobs")
		lacks(s.t, s.ok("jobs", "--json"), `"ada"`, "ada@", "for ada") // an ID can contain these letters
		s.refused(exitFailed, "it was erased", "jobs", "retry", ada)
		contains(s.t, s.ok("erase", "exports", "--key", "ada", "--confirm"), "the data of 0 jobs")

		r := s.run("erase", "exports", "--where", "payload.email = bob@example.org", "--confirm", "--json")
		contains(s.t, r.stdout, `"erased":0`, `"erased_jobs":1`)
		if r.stderr != "" || !s.readJob(bob).IsErased {
			s.t.Errorf("the erasure of a job without an event says %+v", r)
		}
	})
}

func TestEraseReportsUnclearedJobs(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	q := s.openQueue("exports")
	id := q.insert("ada", exportArgs{})
	q.work()
	_, err := q.db.ExecContext(t.Context(), "CREATE TRIGGER frozen BEFORE UPDATE ON rheo_jobs BEGIN SELECT RAISE(ABORT, 'the table is frozen'); END")
	must(t, err)
	r := s.run("erase", "exports", "--key", "ada", "--confirm")
	if r.code != exitFailed {
		t.Errorf("exit %d", r.code)
	}
	contains(t, r.stdout, "erased 1 event")
	lacks(t, r.stdout, "job")
	contains(t, r.stderr, "job", "the table is frozen", "the same command again")

	_, err = q.db.ExecContext(t.Context(), "DROP TRIGGER frozen")
	must(t, err)
	contains(t, s.ok("erase", "exports", "--key", "ada", "--confirm"), "erased 0 events of stream exports, and the data of 1 job")
	if !s.readJob(id).IsErased {
		t.Error("the job has kept its data")
	}
}

func TestStreamCommandsMentionJobs(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	s.openQueue("exports").insert("ada", exportArgs{})
	contains(t, s.ok("stream", "info", "exports"), "has jobs in the table rheo_jobs, which group workers runs")
	for _, args := range [][]string{
		{"export", "exports", "-", "--plain"}, {"export", "exports", filepath.Join(t.TempDir(), "e.gz")}, {"copy", "exports", "--as", "moved"},
	} {
		r := s.run(args...)
		contains(t, r.stderr, "leaves their records behind")
		if r.code != exitDone || slices.Contains(strings.Fields(r.stdout), "records") {
			t.Errorf("%q: %+v", args, r)
		}
	}
	s.refused(exitUsage, "the records of its jobs", "stream", "delete", "exports")
	contains(t, s.ok("stream", "delete", "exports", "--confirm"), "the records of its jobs")
}
