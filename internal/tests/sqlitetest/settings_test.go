package sqlitetest_test

import (
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// openWith returns a pool with one connection, which has run the statement.
func openWith(t *testing.T, path, statement string) *sql.DB {
	t.Helper()
	tier.NoRace(t)
	db, err := sql.Open("sqlite", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	db.SetMaxOpenConns(1)
	if _, err := db.ExecContext(t.Context(), statement); err != nil {
		t.Fatal(err)
	}
	return db
}

func TestBadSettings(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	for _, c := range []struct{ path, pragma, refusal, warning string }{
		{newPath(t), "encoding = 'UTF-16'", "UTF-8", ""},
		{path, "journal_mode = OFF", "journal_mode is OFF", ""},
		{path, "journal_mode = DELETE", "not in WAL mode", ""},
		{path, "journal_mode = MEMORY", "not in WAL mode", ""},
		{path, "journal_mode = WAL", "", ""},
		{path, "journal_mode = DELETE", "", "not in WAL mode"}, // now there is a stream
		{path, "journal_mode = OFF", "", "journal_mode is OFF"},
		{":memory:", "journal_mode = MEMORY", "", ""},
	} {
		var log strings.Builder
		db := openWith(t, c.path, "PRAGMA "+c.pragma)
		s := newStore(t, db, &sqlitestore.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		err := s.EnsureSchema(t.Context())
		if c.refusal != "" {
			expectError(t, c.pragma, err, rheo.ErrRefused, c.refusal)
			continue
		}
		if err == nil {
			err = s.EnsureStream(t.Context(), "s", rheo.StreamConfig{})
		}
		if err != nil || strings.Count(log.String(), "WARN") != min(1, len(c.warning)) || !strings.Contains(log.String(), c.warning) {
			t.Errorf("%s: %v, want the warning %q:\n%s", c.pragma, err, c.warning, &log)
		}
		if err := errors.Join(s.Close(), db.Close()); err != nil { // a file can't leave WAL mode while it is open
			t.Fatal(err)
		}
	}
}

// openPlain opens a database with nothing but its name.
func openPlain(t *testing.T, driver, name string) *sql.DB {
	t.Helper()
	tier.NoRace(t)
	db, err := sql.Open(driver, name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	db.SetMaxOpenConns(1)
	return db
}

func TestFileWithoutWALIsRefusedAtFirst(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{"sqlite", "sqlite3"} {
		path := newPath(t)
		s := newStore(t, openPlain(t, driver, path), nil)
		expectError(t, "a new file", s.EnsureSchema(t.Context()), rheo.ErrRefused, "AllowDataLoss")

		// Tables alone, as a migration tool leaves them, don't make a store an existing one.
		lax := newStore(t, openPlain(t, driver, path), &sqlitestore.Options{AllowDataLoss: true})
		if err := lax.EnsureSchema(t.Context()); err != nil {
			t.Fatal(err)
		}
		var err error
		for range 2 {
			err = s.EnsureStream(t.Context(), "s", rheo.StreamConfig{})
			expectError(t, "a file with tables", err, rheo.ErrRefused, "not in WAL mode")
		}

		_, remedy, _ := strings.Cut(fmt.Sprint(err), "; run ")
		remedy, _, _ = strings.Cut(remedy, ",")
		openWith(t, path, remedy)
		for _, s := range []*sqlitestore.Store{s, newStore(t, openPlain(t, driver, path), nil)} {
			err := s.EnsureStream(t.Context(), "s", rheo.StreamConfig{})
			advice, errAdvice := s.Advise(t.Context())
			if err != nil || errAdvice != nil || len(advice) > 0 {
				t.Errorf("%s after following the advice: %v; %q, %v", driver, err, advice, errAdvice)
			}
		}
	}
}

func TestAllowDataLoss(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	options := &sqlitestore.Options{AllowDataLoss: true, Logger: slog.New(slog.NewTextHandler(&log, nil))}
	for _, mode := range []string{"DELETE", "OFF"} {
		s := newStore(t, openWith(t, newPath(t), "PRAGMA journal_mode = "+mode), options)
		err := errors.Join(s.EnsureSchema(t.Context()), s.EnsureStream(t.Context(), "s", rheo.StreamConfig{}))
		advice, _ := s.Advise(t.Context())
		if err != nil || log.Len() > 0 || len(advice) != 1 {
			t.Errorf("%s: %v, with the advice %q\n%s", mode, err, advice, &log)
		}
	}
	err := newStore(t, openWith(t, newPath(t), "PRAGMA encoding = 'UTF-16'"), options).EnsureSchema(t.Context())
	expectError(t, "a setting that loses no data", err, rheo.ErrRefused, "UTF-8")
}

func TestDatabaseWithoutFileNeedsNoWAL(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{"sqlite", "sqlite3"} {
		for _, name := range []string{":memory:", "file::memory:", "file:shop?mode=memory", "file:/" + driver + "?vfs=memdb", "", "file:"} {
			if err := newStore(t, openPlain(t, driver, name), nil).EnsureSchema(t.Context()); err != nil {
				t.Errorf("%s with %q: %v", driver, name, err)
			}
		}
	}
}

// SQLite opens a connection read-only while the file is, and the connection stays so.
func TestReadOnlyConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	createReader(t, openWith(t, path, "PRAGMA journal_mode = WAL"), rheo.GroupConfig{})
	stream := newReader(newStore(t, openWith(t, path, "PRAGMA query_only = 1"), nil)).stream
	_, err := stream.Append(t.Context(), newEvent("1"))
	expectError(t, "the first append", err, rheo.ErrRefused, "read-only")
	if _, err := stream.Append(t.Context(), newEvent("1")); err != nil {
		t.Error(err)
	}
}

func TestDumpWithoutData(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	newClient(t, openWith(t, path, "PRAGMA journal_mode = WAL"))
	for _, loss := range []string{"DELETE FROM rheo_schema WHERE version > 0", "DELETE FROM rheo_schema"} {
		db := openWith(t, path, loss)
		err := newStore(t, db, nil).EnsureSchema(t.Context())
		expectError(t, loss, err, rheo.ErrRefused, "dump")
		for _, script := range sqlitestore.Baseline(nil) {
			if _, err := db.ExecContext(t.Context(), script); !strings.Contains(fmt.Sprint(err), "their version is unknown") {
				t.Errorf("%s: the baseline returns %v", loss, err)
			}
		}
		_, remedy, _ := strings.Cut(fmt.Sprint(err), "run: ")
		newClient(t, openWith(t, path, remedy))
	}
}
