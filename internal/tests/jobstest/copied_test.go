package jobstest_test

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/docpages"
	copied "github.com/rheo-go/rheo/internal/tests/jobstest/copied"
	"github.com/rheo-go/rheo/jobs"
)

// openCopy sets up a queue as the users of the copied file did.
func (b *testbed) openCopy(name string) (*copied.Table[*sql.Tx], *rheo.Group) {
	b.t.Helper()
	b.exec(copied.Schema)
	stream, err := b.group.Stream().Client().EnsureStream(b.t.Context(), name, nil)
	must(b.t, err)
	group, err := stream.EnsureGroup(b.t.Context(), "workers", &rheo.GroupConfig{MinRetryDelay: time.Millisecond})
	must(b.t, err)
	return copied.New(b.db, group, rheo.NewTransactor(b.db, b.db.BeginTx, nil), (*sql.Tx).QueryRowContext), group
}

func (b *testbed) runCopy(table *copied.Table[*sql.Tx], w work) (stop func()) {
	ctx, cancel := context.WithCancel(b.t.Context())
	ended := make(chan error, 1)
	go func() { ended <- table.Run(ctx, rheo.Route(copied.Handle(table, Export, w, rheo.Policy{})), nil) }()
	stop = sync.OnceFunc(func() {
		cancel()
		expect(b.t, <-ended, nil)
	})
	b.t.Cleanup(stop)
	return stop
}

// convertCopy runs the changelog's statement for this database on the queue "old".
func (b *testbed) convertCopy() {
	b.t.Helper()
	changelog, err := os.ReadFile("../../../CHANGELOG.md")
	must(b.t, err)
	title := map[string]string{"postgres": "-- PostgreSQL", "sqlite": "-- SQLite"}[b.kind]
	for _, block := range docpages.Parse("CHANGELOG.md", string(changelog)).Blocks {
		if strings.HasPrefix(block.Text, title) {
			b.exec(strings.ReplaceAll(block.Text, "'exports", "'old"))
			_, err := b.admin().Migrate(b.t.Context())
			must(b.t, err)
			return
		}
	}
	b.t.Fatalf("the changelog has no block that starts with %s", title)
}

func TestCopyKeepsWorkingAndCanBeConverted(t *testing.T) {
	onDatabases(t, []string{"postgres", "sqlite"}, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		old, group := b.openCopy("old")
		otherQueue, _ := b.openCopy("old2")
		ids := map[string]string{}
		insert := func(key string, delay time.Duration) (isNew bool) {
			id, isNew, err := old.Insert(ctx, Export.New(key, key), delay)
			must(t, err)
			ids[key] = id
			return isNew
		}
		awaitCopied := func(key, status string) {
			waitFor(t, status, func() string {
				job, _ := old.Get(ctx, ids[key]) // an appended event has no row at first
				return string(job.Status)
			})
		}

		// The copy works as it always has.
		stop := b.runCopy(old, func(ctx context.Context, d *rheo.Delivery, _ string) error {
			switch d.Key {
			case "failed":
				return rheo.Reject(errBusy)
			case "retrying", "appended", "crashed":
				return rheo.RetryAfter(time.Hour, errBusy)
			}
			copied.SetResult(ctx, "old result")
			return nil
		})
		for key, status := range map[string]string{"succeeded": "succeeded", "failed": "failed", "retrying": "retrying", "crashed": "retrying"} {
			insert(key, 0)
			awaitCopied(key, status)
		}
		appended, err := group.Stream().Append(ctx, Export.New("appended", ""))
		must(t, err)
		ids["appended"] = "old/" + appended[0].ID
		awaitCopied("appended", "retrying")
		stop()
		b.exec("UPDATE jobs SET status = 'running' WHERE key = 'crashed'")
		for _, key := range []string{"queued", "", "cancelled"} {
			insert(key, 0)
		}
		insert("delayed", time.Hour)
		expect(t, insert("queued", 0), false)
		_, err = old.CancelKey(ctx, "cancelled")
		must(t, err)
		_, _, err = otherQueue.Insert(ctx, Export.New("other", ""), 0)
		must(t, err)
		delayed, err := old.Get(ctx, ids["delayed"])
		must(t, err)

		_, err = b.openQueue(ctx, group, &jobs.Options{Table: "jobs"})
		expectError(t, err, rheo.ErrRefused, "copy of jobs.go")
		q := b.newQueue("old", "workers", nil, nil, nil)
		b.convertCopy()
		expect(t, b.count("rheo_jobs"), len(ids))
		staysUnique := b.kind == "postgres" // SQLite cannot compute the column unique_key
		if staysUnique {
			for _, key := range []string{"queued", "delayed", "retrying", "appended", "crashed"} {
				q.expectKeyTaken(key, ids[key])
			}
		}
		expect(t, q.get(ids["succeeded"]).Result, "old result")
		expect(t, q.get(ids["retrying"]).Error, errBusy.Error())
		expect(t, q.get(ids["delayed"]).RunAt.Unix(), delayed.RunAt.Unix())

		var ran sync.Map
		q.runWork(func(_ context.Context, d *rheo.Delivery, _ string) error {
			_, isRepeated := ran.LoadOrStore(d.Key, true)
			expect(t, isRepeated, false)
			_, isNew, err := q.Insert(ctx, unique(d.Key), time.Hour)
			expect(t, isNew, d.Key == "" || !staysUnique) // the job without a key wasn't unique
			return err
		}, nil)
		q.redrive()
		_, err = group.RetryNow(ctx)
		must(t, err)
		q.awaitGroup("0 unfinished, 0 dead")
		for key, id := range ids {
			want := map[string]jobs.Status{"cancelled": jobs.Cancelled, "delayed": jobs.Queued}[key]
			if want == "" {
				want = jobs.Succeeded
			}
			expect(t, q.get(id).Status, want)
		}
	})
}

// A converted row doesn't know where its event is in the log.
func TestConvertedJobsWaitForTheirEvents(t *testing.T) {
	onDatabases(t, []string{"postgres", "sqlite"}, func(b *testbed) {
		t := b.t
		old, group := b.openCopy("old")
		appended, err := group.Stream().Append(t.Context(), Export.New("appended", ""))
		must(t, err)
		stop := b.runCopy(old, retryLater)
		waitFor(t, "1", func() string { return fmt.Sprint(b.count("jobs WHERE status = 'retrying'")) })
		stop()
		_, _, err = old.Insert(t.Context(), Export.New("cancelled", ""), 0)
		must(t, err)
		_, err = old.CancelKey(t.Context(), "cancelled")
		must(t, err)
		q := b.newQueue("old", "workers", nil, nil, nil)
		b.convertCopy()

		expect(t, q.removeOld(0), 0) // without its row, the cancelled job would run
		q.drain(q.mustNotRun)
		expect(t, q.describe("old/"+appended[0].ID), "retrying/1")
	})
}
