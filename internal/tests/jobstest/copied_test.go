package jobstest_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/docpages"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// Some users have a table named jobs from a file jobs.go that they copied into their project, and UPGRADING.md has the SQL
// that converts it. The files testdata/copied_*.sql are dumps of such a table and its store, as that file wrote them.
//
// The queue "old" has the jobs "succeeded", "failed", "retrying", "crashed", "queued", "delayed" and "cancelled", which
// are named by their keys. It also has a queued job without a key, and "appended", which came from Append and is waiting
// for a retry. The queue "old2" has only "appended2" and "cancelled2". The delay and the retries last an hour.

// copiedJob is a row of the table jobs.
type copiedJob struct {
	id    string
	runAt time.Time
}

// onCopiedTables runs a test on each dump, and passes it the rows by their keys.
func onCopiedTables(t *testing.T, test func(b *testbed, rows map[string]copiedJob)) {
	t.Helper()
	tier.Ordinary(t)
	t.Parallel()
	for _, kind := range []string{"postgres", "sqlite"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			test(restoreCopiedTable(t, kind))
		})
	}
}

// shiftedClock runs at a fixed distance from the machine's clock.
type shiftedClock struct{ by time.Duration }

func (c shiftedClock) Now() time.Time { return time.Now().Add(c.by) }

func restoreCopiedTable(t *testing.T, kind string) (*testbed, map[string]copiedJob) {
	t.Helper()
	b := &testbed{t: t, kind: kind, url: "file:" + filepath.Join(t.TempDir(), "jobs.db")}
	if kind == "postgres" {
		b.url = testservers.Postgres(t).Database(t)
	}
	b.loadDump("testdata/copied_" + kind + ".sql")
	db, err := openDB(b.url, "")
	must(t, err)
	b.app = &app{db: db}
	rows := b.readCopiedJobs()

	// The store's clock starts a minute after the recording, so that nothing is due just because the dump is old.
	clock := shiftedClock{by: time.Until(rows["queued"].runAt) + time.Minute}
	var store sqlStore
	if kind == "postgres" {
		store = pgstore.NewSQL(db, &pgstore.Options{Logger: quiet, Clock: clock})
	} else {
		store = sqlitestore.New(db, &sqlitestore.Options{Logger: quiet, Clock: clock})
	}
	b.app = b.keep(startApp(t.Context(), db, store, rheo.NewTransactor(db, db.BeginTx, nil), nil, func() {}))
	return b, rows
}

// loadDump uses a pool of its own, because a dump changes its connection's settings.
func (b *testbed) loadDump(file string) {
	b.t.Helper()
	dump, err := os.ReadFile(file)
	must(b.t, err)
	db, err := openDB(b.url, "")
	must(b.t, err)
	defer db.Close()
	_, err = db.ExecContext(b.t.Context(), string(dump))
	must(b.t, err)
}

func (b *testbed) readCopiedJobs() map[string]copiedJob {
	b.t.Helper()
	rows, err := b.db.QueryContext(b.t.Context(), "SELECT key, id, run_at FROM jobs")
	must(b.t, err)
	defer rows.Close()
	byKey := map[string]copiedJob{}
	for rows.Next() {
		var key string
		var job copiedJob
		must(b.t, rows.Scan(&key, &job.id, &job.runAt))
		byKey[key] = job
	}
	must(b.t, rows.Err())
	return byKey
}

// convertCopy runs the upgrade guide's statement for this database on a queue, and returns a testbed for that queue.
func (b *testbed) convertCopy(stream string) *testbed {
	b.t.Helper()
	q := b.newQueue(stream, "workers", nil, nil, nil)
	guide, err := os.ReadFile("../../../UPGRADING.md")
	must(b.t, err)
	title := map[string]string{"postgres": "-- PostgreSQL", "sqlite": "-- SQLite"}[b.kind]
	for _, block := range docpages.Parse("UPGRADING.md", string(guide)).Blocks {
		if strings.HasPrefix(block.Text, title+"\nINSERT INTO rheo_jobs") {
			b.exec(strings.ReplaceAll(block.Text, "'exports", "'"+stream))
			_, err := b.admin().Migrate(b.t.Context())
			must(b.t, err)
			return q
		}
	}
	b.t.Fatalf("UPGRADING.md has no block that starts with %s and fills rheo_jobs", title)
	return nil
}

func TestCopiedTableCanBeConverted(t *testing.T) {
	onCopiedTables(t, func(b *testbed, rows map[string]copiedJob) {
		t := b.t
		ctx := t.Context()
		_, err := b.openQueue(ctx, b.group, &jobs.Options{Table: "jobs"})
		expectError(t, err, rheo.ErrRefused, "copy of jobs.go")

		q := b.convertCopy("old")
		converted := map[string]string{
			"succeeded": "succeeded/1", "failed": "failed/1", "retrying": "retrying/1", "appended": "retrying/1", "crashed": "running/1",
			"queued": "queued/0", "": "queued/0", "delayed": "queued/0", "cancelled": "cancelled/0",
		}
		expect(t, b.count("rheo_jobs"), len(converted))
		for key, want := range converted {
			expect(t, q.describe(rows[key].id), want)
		}
		staysUnique := b.kind == "postgres" // SQLite cannot compute the column unique_key
		if staysUnique {
			for _, key := range []string{"queued", "delayed", "retrying", "appended", "crashed"} {
				q.expectKeyTaken(key, rows[key].id)
			}
		}
		expect(t, q.get(rows["succeeded"].id).Result, "old result")
		expect(t, q.get(rows["retrying"].id).Error, "the server is busy")
		expect(t, q.get(rows["delayed"].id).RunAt.Unix(), rows["delayed"].runAt.Unix())

		// Insert counts a delay from the machine's clock, which may be behind the store's.
		twinDelay := max(time.Until(rows["delayed"].runAt), 0) + time.Hour
		var ran sync.Map
		q.runWork(func(_ context.Context, d *rheo.Delivery, _ string) error {
			_, isRepeated := ran.LoadOrStore(d.Key, true)
			expect(t, isRepeated, false)
			_, isNew, err := q.Insert(ctx, unique(d.Key), twinDelay)
			expect(t, isNew, d.Key == "" || !staysUnique) // the job without a key wasn't unique
			return err
		}, nil)
		q.redrive()
		_, err = q.group.RetryNow(ctx)
		must(t, err)
		q.awaitGroup("0 unfinished, 0 dead")
		for key := range converted {
			want := map[string]jobs.Status{"cancelled": jobs.Cancelled, "delayed": jobs.Queued}[key]
			if want == "" {
				want = jobs.Succeeded
			}
			expect(t, q.get(rows[key].id).Status, want)
		}
	})
}

// A converted row doesn't know where its event is in the log.
func TestConvertedJobsWaitForTheirEvents(t *testing.T) {
	onCopiedTables(t, func(b *testbed, rows map[string]copiedJob) {
		q := b.convertCopy("old2")
		expect(b.t, b.count("rheo_jobs"), 2)
		expect(b.t, q.removeOld(0), 0) // without its row, the cancelled job would run
		q.drain(q.mustNotRun)
		expect(b.t, q.describe(rows["appended2"].id), "retrying/1")
	})
}
