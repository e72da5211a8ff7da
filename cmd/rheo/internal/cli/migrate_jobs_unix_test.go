//go:build unix

package cli

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/jobs"
)

// createOldJobTable creates a queue with the table of commit 4bdfb174. It has the job STREAM/old, and STREAM/unsure,
// which is older than the stream. Each test needs its own name for the stream, because the tests share a MySQL server,
// on which migrate also looks for the stream's jobs in other databases.
func (s *shellOf) createOldJobTable(stream, table string) {
	s.t.Helper()
	s.ok("stream", "create", stream)
	s.ok("group", "create", stream, "workers")
	_, database := s.openDatabase()
	script, err := os.ReadFile("testdata/jobtable/4bdfb174_" + database + ".sql")
	must(s.t, err)
	s.stdin = `{"id":"old","key":"ada"}`
	s.ok("append", stream, "--id", "id", "--key", "key")
	appendedAt := strconv.FormatInt(events(s.t, s.ok("query", stream, "--json"))[0].Timestamp.UnixMicro(), 10)
	const rows = `
INSERT INTO {table} SELECT '{stream}/old', '{stream}', 'workers', '', 'ada', '{"id":"old","key":"ada"}', '', 'succeeded', 2, '', 'orders.csv',
    FALSE, NULL, FALSE, 1, 0, 1, {time}, {time};
INSERT INTO {table} SELECT '{stream}/unsure', '{stream}', 'workers', '', 'bob', '{}', '', 'succeeded', 1, '', '', FALSE, NULL, FALSE, 1, 0, 7, 1, 1;`
	names := strings.NewReplacer("{table}", table, "{keys}", table+"_keys", "{name}", table, "{stream}", stream, "{time}", appendedAt)
	s.runAsGoose(names.Replace(string(script) + rows))
}

// runAsGoose splits a script as goose does, at each line that ends with a semicolon, except in a marked statement.
func (s *shellOf) runAsGoose(script string) {
	s.t.Helper()
	db, _ := s.openDatabase()
	conn, err := db.Conn(s.t.Context())
	must(s.t, err)
	defer conn.Close()
	comment := regexp.MustCompile(`\s*-- .*`)
	statement := ""
	isMarked := false
	for line := range strings.SplitSeq(script, "\n") {
		statement += line + "\n"
		isMarked = isMarked || line == "-- +goose StatementBegin"
		if line == "-- +goose StatementEnd" || !isMarked && strings.HasSuffix(comment.ReplaceAllString(line, ""), ";") {
			if _, err := conn.ExecContext(s.t.Context(), statement); err != nil {
				s.t.Fatalf("%v in\n%s", err, statement)
			}
			statement = ""
			isMarked = false
		}
	}
}

func TestMigrateUpgradesJobTable(t *testing.T) {
	t.Parallel()
	onEachSQL(t, func(s *shellOf) {
		s.createOldJobTable("migrated", "old_jobs")
		contains(s.t, s.run("jobs").stderr, "rheo migrate")
		r := s.runInTerminal("migrate")
		contains(s.t, r.stderr, "upgraded the job table", "old_jobs", "advice: ")
		s.expectJobs(nil, "migrated/old")
		contains(s.t, s.ok("jobs", "show", "migrated/old"), "orders.csv", "2, without details")
		s.runAsGoose(regexp.MustCompile(`(?m)^ +UPDATE .*[^;\n]`).FindString(r.stderr) + ";")
		s.expectJobs(nil, "migrated/old", "migrated/unsure")

		lacks(s.t, s.run("migrate").stderr, "job")
		contains(s.t, s.ok("migrate", "--job-table", "old_jobs", "--json"), `old_jobs","upgraded":false`)
		s.refused(exitFailed, "missing_jobs", "migrate", "--job-table", "missing_jobs")
	})
}

func TestPrintedJobUpgradeWorks(t *testing.T) {
	t.Parallel()
	onEachSQL(t, func(s *shellOf) {
		s.createOldJobTable("scripted", "rheo_jobs")
		ofStore := s.run("migrate", "--print", "--after", "1")
		lacks(s.t, ofStore.stdout, "--job-table")
		script := s.follow(ofStore.stderr).stdout
		if !strings.HasPrefix(script, "-- +goose Up\n") || strings.Contains(script, "rheo_migrations") {
			s.t.Errorf("the script is\n%s", script)
		}
		hasLimit := regexp.MustCompile(`lock_(wait_)?timeout`).MatchString
		if hasLimit(script) != hasLimit(ofStore.stdout) {
			s.t.Errorf("the script doesn't limit its wait for locks as the store's does:\n%s", script)
		}
		s.runAsGoose(script)
		lacks(s.t, s.run("migrate").stderr, "upgraded")
		s.expectStatus(jobs.Succeeded, "scripted/old")
		contains(s.t, s.run("migrate", "--print").stderr, "--jobs")
		lacks(s.t, s.run("migrate", "--print", "--jobs").stderr, "job")
	})
}

func TestPrintedScriptsIncludeJobTable(t *testing.T) {
	t.Parallel()
	onEachSQL(t, func(s *shellOf) {
		s.ok("migrate")
		_, database := s.openDatabase()
		latest := regexp.MustCompile(`-- (\d{4})_baseline`).FindStringSubmatch(s.ok("migrate", "--print"))[1]
		upgrade := []string{"migrate", "--print", "--jobs", "--after", strings.TrimLeft(latest, "0"), "--job-table", "old", "--job-table", "added"}
		s.createOldJobTable("included", "old")
		s.runAsGoose(s.ok(upgrade...))
		if database != "sqlite" {
			s.runAsGoose(s.ok(upgrade...))
		}
		s.runAsGoose(s.ok("migrate", "--print", "--job-table", "alone"))
		baseline := s.ok("migrate", "--print", "--jobs")
		ofJobs, hasStore := strings.CutPrefix(baseline, s.ok("migrate", "--print"))
		if !hasStore {
			s.t.Errorf("the script doesn't start with the store's baseline:\n%s", baseline)
		}
		s.runAsGoose(ofJobs)
		for _, table := range []string{"old", "added", "alone", "rheo_jobs"} {
			contains(s.t, s.ok("migrate", "--job-table", table, "--json"), table+`","upgraded":false`)
		}
	})
}

func TestJobTableFlagMistakes(t *testing.T) {
	t.Parallel()
	newShell(t).refused(exitUsage, "file: has no job tables", "migrate", "--job-table", "x")
	newShell(t).refused(exitUsage, "file: has no job tables", "migrate", "--print", "--jobs")
	s := newSQLite(t)
	s.refused(exitUsage, "needs --print", "migrate", "--jobs")
	s.refused(exitUsage, "leave out --after", "migrate", "--print", "--job-table", "x", "--after", "0")
	s.refused(exitUsage, "letters, digits", "migrate", "--print", "--job-table", "x; y")
	s.refused(exitUsage, "has no value", "migrate", "--print", "--job-table", "")
}
