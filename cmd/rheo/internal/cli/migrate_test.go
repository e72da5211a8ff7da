//go:build unix

package cli

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

func TestPrintAfterAVersion(t *testing.T) {
	t.Parallel()
	s := newPostgres(t)
	all, rest := s.ok("migrate", "--print", "--after", "0"), s.ok("migrate", "--print", "--after", "3")
	if !strings.HasPrefix(rest, "-- +goose Up\n") || strings.Contains(rest, "-- 0003_") {
		t.Errorf("--after 3 prints:\n%.300s", rest)
	}
	// Goose ends a statement at each line that ends with a semicolon, except between these two comments.
	for part := range strings.SplitSeq(all, "-- +goose StatementEnd") {
		if outside, _, _ := strings.Cut(part, "-- +goose StatementBegin"); strings.Contains(outside, "$$") {
			t.Errorf("goose would split a function in:\n%s", outside)
		}
	}
	first, _, _ := strings.Cut(all, "-- 0004_")
	s.psql(first)
	s.psql(rest)
	s.createOne(t)
	s.refused(exitUsage, "the last version", "migrate", "--print", "--after", "999")
	s.refused(exitUsage, "needs --print", "migrate", "--after", "3")
}

// By default psql commits each statement by itself, and goes on after an error.
func TestPrintedUpgradeGivesWayToADump(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	server := testservers.Postgres(t)
	s := &shellOf{t: t, store: server.Database(t)}
	old, _, _ := strings.Cut(s.ok("migrate", "--print", "--after", "0"), "-- 0010_")
	s.psql(old)
	file := filepath.Join(t.TempDir(), "upgrade.sql")
	if err := os.WriteFile(file, []byte(s.ok("migrate", "--print", "--after", "9")), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	dump, err := pgx.Connect(ctx, s.store)
	if err != nil {
		t.Fatal(err)
	}
	defer dump.Close(ctx)
	if _, err := dump.Exec(ctx, "BEGIN; LOCK TABLE rheo_ledgers IN ACCESS SHARE MODE"); err != nil {
		t.Fatal(err)
	}
	runFile := func() string {
		output, err := server.Run(ctx, "psql", "-Xq", "-d", s.store, "-f", file)
		return fmt.Sprint(output, err)
	}
	contains(t, runFile(), "lock timeout")
	if version := askPostgres(t, s.store, "SELECT max(version)::text FROM rheo_migrations")[0]; version != "15" {
		t.Errorf("the failed upgrade has left version %s", version)
	}
	if _, err := dump.Exec(ctx, "COMMIT"); err != nil {
		t.Fatal(err)
	}
	t.Log(runFile())
	s.createOne(t)
}

// The count of the dead letters can take long, so the migrations before it must have freed their locks.
func TestPrintedUpgradeCommitsAroundTheCount(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	server := testservers.Postgres(t)
	s := &shellOf{t: t, store: server.Database(t)}
	old, _, _ := strings.Cut(s.ok("migrate", "--print", "--after", "0"), "-- 0017_")
	s.psql(old)
	upgrade := s.ok("migrate", "--print", "--after", "16")
	file := filepath.Join(t.TempDir(), "upgrade.sql")
	if err := os.WriteFile(file, []byte(upgrade), 0o600); err != nil {
		t.Fatal(err)
	}
	writer, err := pgx.Connect(t.Context(), s.store)
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close(t.Context())
	for _, step := range []struct{ table, version string }{{"rheo_ledgers", "16"}, {"rheo_kept", "20"}, {"rheo_groups", "22"}, {"rheo_events", "23"}} {
		if _, err := writer.Exec(t.Context(), "BEGIN; LOCK TABLE "+step.table+" IN ROW EXCLUSIVE MODE"); err != nil {
			t.Fatal(err)
		}
		output, err := server.Run(t.Context(), "psql", "-Xq", "-d", s.store, "-f", file)
		contains(t, fmt.Sprint(output, err), "lock timeout")
		if version := askPostgres(t, s.store, "SELECT max(version)::text FROM rheo_migrations")[0]; version != step.version {
			t.Errorf("with a lock on %s, the upgrade has left version %s, want %s", step.table, version, step.version)
		}
		if _, err := writer.Exec(t.Context(), "COMMIT"); err != nil {
			t.Fatal(err)
		}
	}
	contains(t, upgrade, "\n-- +goose NO TRANSACTION\n")
	s.psql(upgrade)
	s.createOne(t)
}

func TestDoctorNamesWhatMigrateRepairs(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	url := testservers.Postgres(t).Database(t)
	(&shellOf{t: t, store: url + "&rheo_prefix=live.rheo_"}).ok("migrate")
	askPostgres(t, url, "ALTER SCHEMA live RENAME TO copy")
	s := &shellOf{t: t, store: url + "&rheo_prefix=copy.rheo_"}
	s.runDoctor().expect(database.Problem, "structure", "as after a rename")
	contains(t, s.run("migrate").stderr, "repaired the schema")
	s.runDoctor().expect(database.OK, "structure", "")
}
