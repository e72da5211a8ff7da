package cli

import (
	"database/sql"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// sqliteFile returns the database of the store, opened as your own program would.
func (s *shellOf) sqliteFile() (file string, db *sql.DB) {
	s.t.Helper()
	file = strings.TrimPrefix(s.store, "sqlite:")
	db, err := sql.Open("sqlite", file)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { db.Close() })
	return file, db
}

func (s *shellOf) sql(db *sql.DB, query string) (found string) {
	s.t.Helper()
	if err := db.QueryRowContext(s.t.Context(), query).Scan(&found); err != nil {
		s.t.Fatalf("%s: %v", query, err)
	}
	return found
}

// refused runs a command that must fail and print no data.
func (s *shellOf) refused(code int, want string, args ...string) {
	s.t.Helper()
	r := s.run(args...)
	if r.code != code || r.stdout != "" {
		s.t.Errorf("%.100q: exit %d, want %d; stdout %q", args, r.code, code, r.stdout)
	}
	contains(s.t, r.stderr, want, "rheo: ")
	if strings.Contains(r.stderr, "s3cret") || strings.Contains(r.stderr, "rheo: rheo:") {
		s.t.Errorf("%q: %s", args, r.stderr)
	}
}

func TestSQLiteBadInput(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for store, want := range map[string]string{
		"sqlite:" + filepath.Join(dir, "none.db"): "there is no store in",
		"sqlite:" + dir: "is a directory",
		"sqlite:" + writeFile(t, "notes.txt", "This is no database."): "not a database",
		"sqlite:" + writeFile(t, "empty.db", ""):                      "rheo migrate",
	} {
		s := &shellOf{t: t, store: store}
		s.refused(exitFailed, want, "stream", "list")
	}
	for store, want := range map[string]string{
		"sqlite:":                         "needs a file",
		"sqlite::memory:":                 "--store memory:",
		"sqlite:x.db?rheo_prefix=%zz":     "rheo_prefix",
		"sqlite:x.db?rheo_prefix=sqlite_": "rheo_prefix is not valid",
	} {
		s := &shellOf{t: t, store: store}
		if r := s.run("migrate", "--print"); r.code == exitDone {
			t.Errorf("%s: %+v", store, r)
		} else {
			contains(t, r.stderr, want)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 0 {
		t.Errorf("created %v, %v", left, err)
	}
}

// TestExistingSQLite checks that the tables and the settings of an existing database stay.
func TestExistingSQLite(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	file, db := s.sqliteFile()
	if _, err := db.ExecContext(t.Context(), "CREATE TABLE orders (id); INSERT INTO orders VALUES (7)"); err != nil {
		t.Fatal(err)
	}
	s.refused(exitFailed, "rheo migrate", "stream", "list")
	for _, args := range [][]string{{"migrate"}, {"stream", "create", "n"}} {
		s.refused(exitFailed, "run PRAGMA journal_mode = WAL", args...)
	}
	s.store = "sqlite:" + file + "?rheo_allow_data_loss=true&rheo_prefix=events%5F"
	s.ok("stream", "create", "n")
	s.ok("stream", "info", "n")
	if got := s.sql(db, "SELECT count(*) FROM orders, events_streams") + s.sql(db, "PRAGMA journal_mode"); got != "1delete" {
		t.Errorf("got %s", got)
	}
	s.store = "sqlite:" + file
	s.refused(exitFailed, "no tables with the prefix", "stream", "list")

	fresh := newSQLite(t)
	fresh.ok("stream", "create", "n")
	if _, db := fresh.sqliteFile(); fresh.sql(db, "PRAGMA journal_mode") != "wal" {
		t.Error("a new file is not in WAL mode")
	}
}

// While one command switches a new file to WAL mode, it holds the write lock. Another command must wait for that lock,
// instead of refusing the file for its journal mode.
func TestNewSQLiteFileIsLocked(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	_, db := s.sqliteFile()
	db.SetMaxOpenConns(1)
	if _, err := db.ExecContext(t.Context(), "BEGIN IMMEDIATE"); err != nil {
		t.Fatal(err)
	}
	s.store += "?_pragma=busy_timeout(1)"
	s.refused(exitFailed, "database is locked", "migrate")
	if _, err := db.ExecContext(t.Context(), "ROLLBACK"); err != nil {
		t.Fatal(err)
	}
	s.ok("migrate")
}

func TestSQLiteFromTheFuture(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	s.ok("migrate")
	_, db := s.sqliteFile()
	if _, err := db.ExecContext(t.Context(), "INSERT INTO rheo_schema (version) VALUES (1000)"); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"stream", "list"}, {"stream", "create", "n"}, {"migrate"}, {"demo"}} {
		s.refused(exitFailed, "1000", args...)
	}
	if got := s.sql(db, "SELECT count(*) FROM rheo_streams"); got != "0" {
		t.Errorf("%s streams", got)
	}
}

func TestSQLitePrintedSchema(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	printed := s.ok("migrate", "--print")
	file, db := s.sqliteFile()
	if _, err := os.Stat(file); err == nil {
		t.Error("migrate --print has created the file")
	}
	if _, err := db.ExecContext(t.Context(), "PRAGMA journal_mode = WAL;\n"+printed); err != nil {
		t.Fatal(err)
	}
	s.ok("migrate")
	s.createOne(t)
	var result map[string]string
	s.json(&result, "migrate", "--print")
	if result["schema"] != strings.TrimSuffix(printed, "\n") {
		t.Errorf("--json prints something else: %.100s", result["schema"])
	}
	s.refused(exitUsage, "sqlite: has no index for the payload", "migrate", "--index", "payload")
}
