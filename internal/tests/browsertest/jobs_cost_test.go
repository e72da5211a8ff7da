package browsertest

import (
	"net/http"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// readRowCount returns how many rows and index entries of the job table PostgreSQL has read. The pool must have only one
// connection, because each connection reports its own counts.
func (q *queue) readRowCount() (n int64) {
	q.Helper()
	_, err := q.db.ExecContext(q.Context(), "SELECT pg_stat_force_next_flush()")
	must(q.T, err)
	const read = "SELECT (SELECT sum(seq_tup_read) FROM pg_stat_user_tables WHERE relname = 'rheo_jobs') + " +
		"(SELECT sum(idx_tup_read) FROM pg_stat_user_indexes WHERE relname = 'rheo_jobs')"
	must(q.T, q.db.QueryRowContext(q.Context(), read).Scan(&n))
	return n
}

// TestCostOfJobPages counts the rows that the pages read at two sizes. The long tier has a million jobs.
func TestCostOfJobPages(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	q := openQueue(t, "postgres")
	q.db.SetMaxOpenConns(1)
	ids := q.finish(newExport("acme", export{Customer: 42}), newExport("globex", export{Customer: 7}))
	s := q.startSite()
	measure := func(jobs int, path string) int64 {
		before := q.readRowCount()
		began := time.Now()
		s.get(path).shows(http.StatusOK)
		took := time.Since(began)
		rows := q.readRowCount() - before
		t.Logf("%d jobs: %s reads %d rows in %s", jobs, path, rows, took.Round(time.Millisecond))
		return rows
	}
	paths := []string{
		"", "jobs", "jobs?stream=exports", "jobs?status=failed", "jobs?key=customer-42", "jobs?key=customer-7", "jobs?type=export&since=1h",
		jobPath(ids[0]), "find?q=customer-42",
	}
	const small = 10_000
	large := tier.Size(70_000, 1_000_000)
	q.multiply(ids[1], 3, small)
	before := make(map[string]int64)
	for _, path := range paths {
		for range 6 { // PostgreSQL may switch to a generic plan after five executions
			s.get(path)
		}
		before[path] = measure(small, path)
	}
	if before[""] != 0 || before["jobs"] == 0 {
		t.Errorf("the overview reads %d jobs, and the Jobs page %d", before[""], before["jobs"])
	}
	q.multiply(ids[1], small+1, large)
	for _, path := range paths {
		if rows := measure(large, path); rows > before[path]+before[path]/10+200 {
			t.Errorf("%q reads %d rows of %d jobs, but %d rows of %d", path, before[path], small, rows, large)
		}
	}
	s.get("jobs").shows(http.StatusOK, "10,000+ succeeded")

	// No index can answer this search, and its only match is the oldest job.
	const scan = "jobs?field=payload.customer&op==&value=42"
	if rows := measure(large, scan); rows > 62_000 { // an index entry and a row for each of 20,000 jobs, and of the 10,000 that are counted
		t.Errorf("a search by the arguments reads %d rows", rows)
	}
	page := s.get(scan).shows(http.StatusOK, "No job matches in the part that was searched", "0+ succeeded", "0 failed")
	for len(page.listJobs()) == 0 {
		page = page.follow("Search further")
	}
}
