//go:build unix

package cli

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
)

// Each folder in testdata/released_jobs has a job queue as one release has written it into each SQL store, and is never
// changed. The command that records testdata/released adds a folder here as well.
func TestReleasedDataOfAJobQueue(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, release := range listReleases(t, "testdata/released_jobs") {
		for _, name := range []string{"postgres", "mysql", "sqlite"} {
			t.Run(filepath.Base(release)+"/"+name, func(t *testing.T) {
				t.Parallel()
				dir := filepath.Join(release, name)
				if *recordData != "" {
					must(t, os.MkdirAll(dir, 0o750))
					d := dumpedStores[name](t)
					writeReleasedQueue(t, d, dir)
					d.dump(dir)
				}
				d := dumpedStores[name](t)
				d.restore(dir)
				if filepath.Base(release) == "f870c3d1" {
					checkAttemptsWereRaised(t, d)
				}
				checkReleasedQueue(t, d, dir)
			})
		}
	}
}

const (
	queueName = "newsletters"
	// groupAttempts is the MaxAttempts of the queue's groups, and policyAttempts is that of the policy for syncJob.
	groupAttempts  = 3
	policyAttempts = 6
	// releasedDelay is how long the delayed jobs and the retry have to wait.
	releasedDelay = time.Hour
	repeatPeriod  = 24 * time.Hour
)

// The argument of each job is its name, which tells the handler what to do.
var (
	sendJob = rheo.NewType[string]("newsletter.send")
	syncJob = rheo.NewType[string]("newsletter.sync")
)

var queueStreams = []string{queueName + ":high", queueName, queueName + ":low"}

// jobsAtRelease is how the jobs stand in a dump. The periodic job "digest" has run once, and both it and "tidy" have
// their next occurrence scheduled.
var jobsAtRelease = []string{
	"always failing: queued/0 in newsletters",
	"batch: waiting/0 in newsletters:high",
	"cancelled member: cancelled/0 in newsletters",
	"cancelled: cancelled/0 in newsletters",
	"delayed member: queued/0 in newsletters:low",
	"delayed: queued/0 in newsletters",
	"digest: succeeded/1 in newsletters:low",
	"high: queued/0 in newsletters:high",
	"low: queued/0 in newsletters:low",
	"member: succeeded/1 in newsletters",
	"new sync: queued/0 in newsletters:high",
	"normal: queued/0 in newsletters",
	"old sync: retrying/4 in newsletters",
	"rejected member: failed/1 in newsletters",
	"rejected: failed/1 in newsletters",
	"succeeded: succeeded/1 in newsletters",
	"unique: queued/0 in newsletters",
}

// savedQueue is what the release has reported about its queue.
type savedQueue struct {
	Jobs []jobs.Record
	// NextOccurrence is when the periodic jobs are due.
	NextOccurrence time.Time
}

// releasedQueue is a program with a job queue, for one test.
type releasedQueue struct {
	*testing.T
	db      *sql.DB
	client  *rheo.Client
	table   *jobs.Table[*sql.Tx]
	handler rheo.Handler
	// pauseAfter is the attempt after which a failing job waits for releasedDelay. Other retries follow at once.
	pauseAfter int

	mu    sync.Mutex
	runs  []string // as "name/attempt"
	batch jobs.Batch
}

func openReleasedQueue(t *testing.T, url string, s rheo.Store) *releasedQueue {
	t.Helper()
	q := &releasedQueue{T: t, client: rheo.New(s, &rheo.Options{ProcessName: releasedProcess})}
	q.db, _ = (&shellOf{t: t, store: url}).openDatabase()
	options := &jobs.Options{Priorities: []jobs.Priority{jobs.High, jobs.Normal, jobs.Low}}
	q.table = value(jobs.Open(t.Context(), q.client, rheo.NewTransactor(q.db, q.db.BeginTx, nil), queueName, options))(t)
	q.handler = rheo.Route(
		jobs.Handle(q.table, sendJob, q.work, rheo.Policy{}),
		jobs.Handle(q.table, syncJob, q.work, rheo.Policy{MaxAttempts: policyAttempts}),
	)
	q.table.Repeat("digest", rheo.StartingNow(rheo.Every(repeatPeriod)), jobs.WithPriority(sendJob.New("", "digest"), jobs.Low))
	q.table.Repeat("tidy", rheo.Every(repeatPeriod), sendJob.New("zoë", "tidy"))
	return q
}

func (q *releasedQueue) work(ctx context.Context, d *rheo.Delivery, name string) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.runs = append(q.runs, fmt.Sprint(name, "/", d.Attempt))
	failure := errors.New("mailbox full")
	switch name {
	case "rejected", "rejected member":
		return rheo.Reject(failure)
	case "old sync", "new sync", "always failing":
		if d.Attempt == q.pauseAfter {
			return rheo.RetryAfter(releasedDelay, failure)
		}
		return failure
	case "batch":
		q.batch = jobs.BatchOf(d.Event)
	}
	jobs.SetResult(ctx, "sent "+name)
	return nil
}

// runUntil runs the workers until the jobs include the wanted ones, and both periodic jobs have an occurrence scheduled
// after the given time.
func (q *releasedQueue) runUntil(after time.Time, wanted ...string) (nextOccurrence time.Time) {
	q.Helper()
	ctx, cancel := context.WithCancel(q.Context())
	ended := make(chan error, 1)
	go func() { ended <- q.table.Run(ctx, q.handler, nil) }()
	defer func() {
		cancel()
		must(q.T, <-ended)
	}()
	var got []string
	var times []time.Time
	isMissing := func(job string) bool { return !slices.Contains(got, job) }
	isDone := await.Poll(time.Minute, func() bool {
		got = describeReleasedJobs(q.listJobs())
		times = q.listOccurrences(after)
		return len(times) == 2 && !slices.ContainsFunc(wanted, isMissing)
	})
	if !isDone {
		q.Fatalf("the jobs are %q, and the next occurrences are at %v; want %q", got, times, wanted)
	}
	return times[0]
}

func (q *releasedQueue) listOccurrences(after time.Time) (times []time.Time) {
	for _, stream := range queueStreams {
		for _, e := range value(rheo.Collect(q.client.Stream(stream).Scheduled(q.Context(), rheo.Filter{})))(q.T) {
			if (e.Name == "digest" || e.Name == "tidy") && e.At.After(after) {
				times = append(times, e.At.UTC())
			}
		}
	}
	return times
}

func (q *releasedQueue) listJobs() []jobs.Record {
	return value(rheo.Collect(jobs.NewAdmin(q.client).Query(q.Context(), jobs.Filter{})))(q.T)
}

func describeReleasedJobs(records []jobs.Record) []string {
	var texts []string
	for _, r := range records {
		texts = append(texts, fmt.Sprintf("%s: %s/%d in %s", strings.Trim(r.Args, `"`), r.Status, r.Attempt, r.Stream))
	}
	return sortAll(texts)
}

func (q *releasedQueue) insert(event rheo.Event, delay time.Duration) (id string, isNew bool) {
	q.Helper()
	id, isNew, err := q.table.Insert(q.Context(), event, delay)
	must(q.T, err)
	return id, isNew
}

func uniqueJob(name string) rheo.Event { return jobs.Unique(sendJob.New(name, name)) }

func writeReleasedQueue(t *testing.T, d dumpedStore, dir string) {
	t.Helper()
	ctx := t.Context()
	opened, closeStore := d.open()
	q := openReleasedQueue(t, d.url, opened)
	q.pauseAfter = groupAttempts + 1
	// Only the release sets these, so that a later version has to find them in the data.
	for _, stream := range queueStreams {
		config := &rheo.GroupConfig{Ordering: rheo.OrderingNone, MaxAttempts: groupAttempts, MinRetryDelay: time.Millisecond}
		value(q.client.Stream(stream).EnsureGroup(ctx, "workers", config))(t)
	}

	q.insert(uniqueJob("succeeded"), 0)
	q.insert(sendJob.New("", "rejected"), 0)
	q.insert(syncJob.New("", "old sync"), 0)
	q.insert(uniqueJob("delayed"), releasedDelay)
	later := time.Now().Add(releasedDelay)
	members := []jobs.Request{
		{Event: sendJob.New("", "cancelled member"), At: later},
		{Event: sendJob.New("", "member")},
		{Event: sendJob.New("", "rejected member")},
		{Event: jobs.WithPriority(sendJob.New("", "delayed member"), jobs.Low), At: later},
	}
	_, memberIDs, err := q.table.InsertBatch(ctx, members, jobs.WithPriority(sendJob.New("", "batch"), jobs.High))
	must(t, err)
	value(q.table.Cancel(ctx, memberIDs[0]))(t)
	next := q.runUntil(time.Now(),
		"digest: succeeded/1 in newsletters:low",
		"member: succeeded/1 in newsletters",
		"old sync: retrying/4 in newsletters",
		"rejected member: failed/1 in newsletters",
		"rejected: failed/1 in newsletters",
		"succeeded: succeeded/1 in newsletters",
	)

	for _, priority := range []jobs.Priority{jobs.High, jobs.Normal, jobs.Low} {
		event := sendJob.New("zoë", string(priority))
		event.Metadata = map[string]string{"tenant": "a"}
		q.insert(jobs.WithPriority(event, priority), 0)
	}
	q.insert(uniqueJob("unique"), 0)
	q.insert(sendJob.New("", "always failing"), 0)
	q.insert(jobs.WithPriority(syncJob.New("", "new sync"), jobs.High), 0)
	cancelled, _ := q.insert(sendJob.New("", "cancelled"), 0)
	value(q.table.Cancel(ctx, cancelled))(t)

	saved := savedQueue{Jobs: q.listJobs(), NextOccurrence: next}
	must(t, os.WriteFile(filepath.Join(dir, savedFile), value(json.Marshal(saved))(t), 0o600))
	must(t, errors.Join(q.db.Close(), closeStore()))
}

// checkAttemptsWereRaised checks that the dump has groups whose MaxAttempts a policy has raised. It reads the table,
// because a migration may change this record.
func checkAttemptsWereRaised(t *testing.T, d dumpedStore) {
	t.Helper()
	db, _ := (&shellOf{t: t, store: d.url}).openDatabase()
	for _, stream := range queueStreams {
		var config string
		must(t, db.QueryRowContext(t.Context(), "SELECT config FROM rheo_streams WHERE name = '"+stream+"'").Scan(&config))
		contains(t, strings.ReplaceAll(config, " ", ""), fmt.Sprint(`"raised_from":`, groupAttempts), fmt.Sprint(`"raised_to":`, policyAttempts))
	}
}

func checkReleasedQueue(t *testing.T, d dumpedStore, dir string) {
	t.Helper()
	var saved savedQueue
	must(t, json.Unmarshal(value(os.ReadFile(filepath.Join(dir, savedFile)))(t), &saved))
	(&shellOf{t: t, store: d.url}).ok("migrate")
	// Whatever today's date, everything in the dump is due by this time, and the following occurrences are far off.
	now := saved.NextOccurrence.Add(2 * releasedDelay)
	q := openReleasedQueue(t, d.url, d.openAt(lateClock{by: time.Since(now)}))
	q.checkStoredJobs(saved.Jobs)

	next := q.runUntil(now,
		"always failing: failed/3 in newsletters",
		"batch: succeeded/1 in newsletters:high",
		"new sync: failed/6 in newsletters:high",
		"old sync: failed/6 in newsletters",
		"tidy: succeeded/1 in newsletters",
	)
	if want := saved.NextOccurrence.Add(repeatPeriod); !next.Equal(want) {
		t.Errorf("the next occurrence is at %v, want %v", next, want)
	}
	if result := value(q.table.NewConsumer(q.handler, nil).Drain(t.Context()))(t); result.Waiting != 0 {
		t.Errorf("jobs are left after the drain: %+v", result)
	}
	q.checkRuns()
}

// checkStoredJobs compares the jobs with the release's own report, and checks which of them keep out a twin.
func (q *releasedQueue) checkStoredJobs(recorded []jobs.Record) {
	t := q.T
	stored := q.listJobs()
	expect(t, "the stored jobs", describeReleasedJobs(stored), jobsAtRelease...)
	expect(t, "the details of the stored jobs", encodeRecords(t, stored), encodeRecords(t, recorded)...)
	for _, r := range recorded {
		if !r.IsUnique {
			continue
		}
		id, isNew := q.insert(jobs.Unique(sendJob.New(r.Key, "twin of "+r.Key)), 0)
		if isNew != (r.Status == jobs.Succeeded) || !isNew && id != r.ID {
			t.Errorf("a twin of the %s job %s gets the ID %s, new: %v", r.Status, r.ID, id, isNew)
		}
	}
}

func encodeRecords(t *testing.T, records []jobs.Record) []string {
	t.Helper()
	var texts []string
	for _, r := range records {
		texts = append(texts, string(value(json.Marshal(r))(t)))
	}
	return sortAll(texts)
}

func (q *releasedQueue) checkRuns() {
	once := []string{
		"high/1", "normal/1", "low/1", "unique/1", "twin of succeeded/1", "delayed/1", "delayed member/1", "batch/1", "digest/1", "tidy/1",
	}
	failing := []string{
		"always failing/1", "always failing/2", "always failing/3",
		"new sync/1", "new sync/2", "new sync/3", "new sync/4", "new sync/5", "new sync/6",
		"old sync/5", "old sync/6",
	}
	expect(q.T, "the runs", sortAll(q.runs), sortAll(once, failing)...)
	if slices.Index(q.runs, "batch/1") < slices.Index(q.runs, "delayed member/1") {
		q.Errorf("the last job of the batch has overtaken a member: %q", q.runs)
	}
	if want := (jobs.Batch{Succeeded: 2, Failed: 1, Cancelled: 1}); q.batch != want {
		q.Errorf("the last job of the batch gets the counts %+v, want %+v", q.batch, want)
	}
}
