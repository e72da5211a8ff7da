package sqlitetest_test

import (
	"database/sql"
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
		{path, "journal_mode = DELETE", "", "not in WAL mode"},
		{path, "journal_mode = OFF", "", "journal_mode is OFF"}, // now there is a stream
		{path, "journal_mode = WAL", "", ""},
		{":memory:", "journal_mode = MEMORY", "", ""},
	} {
		var log strings.Builder
		s := newStore(t, openWith(t, c.path, "PRAGMA "+c.pragma), &sqlitestore.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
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
	err := newStore(t, openWith(t, path, "DELETE FROM rheo_schema"), nil).EnsureSchema(t.Context())
	expectError(t, "without versions", err, rheo.ErrRefused, "dump")
	_, remedy, _ := strings.Cut(fmt.Sprint(err), "run: ")
	newClient(t, openWith(t, path, remedy))
}
