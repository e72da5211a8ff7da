//go:build unix

package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// askPostgres runs statements that have at most one column, and returns the rows of the last one.
func askPostgres(t *testing.T, url string, statements ...string) (values []string) {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(context.WithoutCancel(t.Context()))
	for _, statement := range statements {
		rows, _ := conn.Query(t.Context(), statement, pgx.QueryExecModeSimpleProtocol)
		if values, err = pgx.CollectRows(rows, pgx.RowTo[string]); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
	return values
}

// If a migration adds an index, this test fails until package database knows it.
func TestDoctorRestoresEachPostgresIndex(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	url := testservers.Postgres(t).Database(t)
	s := &shellOf{t: t, store: url + "&rheo_prefix=events.My_"}
	found := s.runDoctor()
	found.expect(database.Skipped, "indexes", "no up-to-date schema")
	found.expect(database.Problem, "schema", "rheo migrate")
	s.ok("migrate")
	const listIndexes = "SELECT string_agg(indexdef, E'\\n' ORDER BY indexname) FROM pg_indexes WHERE schemaname = 'events'"
	before := askPostgres(t, url, listIndexes)[0]
	askPostgres(t, url, askPostgres(t, url, `SELECT format('ALTER TABLE %s DROP CONSTRAINT %I CASCADE', conrelid::regclass, conname)
		FROM pg_constraint WHERE connamespace = 'events'::regnamespace AND contype IN ('p', 'u')`)...)
	askPostgres(t, url, askPostgres(t, url, "SELECT format('DROP INDEX events.%I', indexname) FROM pg_indexes WHERE schemaname = 'events'")...)
	var advised []string
	for _, f := range s.runDoctor().all {
		if f.Check == "indexes" {
			advised = append(advised, strings.Split(f.Command, ";\n")...)
		}
	}
	if after := askPostgres(t, url, append(advised, listIndexes)...)[0]; after != before {
		t.Errorf("the advice creates\n%s\nwant\n%s", after, before)
	}
	s.runDoctor().expect(database.OK, "indexes", "")

	askPostgres(t, url, `ALTER TABLE events."My_events" SET UNLOGGED`,
		`UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'events."My_pending_id"'::regclass`)
	s.store += "&synchronous_commit=off"
	found = s.runDoctor()
	found.expect(database.Problem, "indexes", "My_pending")
	found.expect(database.Problem, "durability", "is unlogged")
	found.expect(database.Problem, "durability", "synchronous_commit is off")
	s.store += "&default_transaction_read_only=on"
	s.runDoctor().expect(database.Problem, "store", "connection is read-only")
}

func TestDoctorWithAnyOutputFormat(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	url := testservers.Postgres(t).Database(t)
	s := &shellOf{t: t, store: url}
	s.ok("migrate")
	s.createOne(t)
	s.ok("append", "n", "--delay", "1h")
	listLevels := func() (levels []string) {
		for _, f := range s.runDoctor().all {
			if f.Check != "snapshots" { // other tests share the server
				levels = append(levels, fmt.Sprint(f.Check, ": ", f.Level))
			}
		}
		return levels
	}
	want := listLevels()
	for _, settings := range []string{
		"DateStyle=SQL,DMY&IntervalStyle=sql_standard", "DateStyle=German&IntervalStyle=iso_8601&TimeZone=Asia/Kolkata",
		"DateStyle=Postgres,MDY&IntervalStyle=postgres_verbose", "bytea_output=escape&array_nulls=off&extra_float_digits=-15",
	} {
		s.store = url + "&" + settings
		if got := listLevels(); !slices.Equal(got, want) {
			t.Errorf("with %s, the doctor finds\n%q\nwant\n%q", settings, got, want)
		}
	}
}

func TestDoctorAndProveOnRedisSettings(t *testing.T) {
	t.Parallel()
	server := testservers.OwnRedis(t)
	s := &shellOf{t: t, store: server.URL()}
	s.runDoctor().expect(database.Warning, "durability", "everysec")
	if r := s.run("doctor", "--strict"); r.code != exitFailed {
		t.Errorf("a warning with --strict: %+v", r)
	}

	askRedis(t, server.URL(), "ACL SETUSER limited on >s3cret ~rheo:* +@all -config -scan")
	limited := &shellOf{t: t, store: "redis://limited:s3cret@" + server.Address()}
	limited.runDoctor().expect(database.Skipped, "durability", "CONFIG GET")
	contains(t, limited.run("prove").stderr, "cannot create", "+scan")
	askRedis(t, server.URL(), "ACL SETUSER limited -info")
	limited.runDoctor().expect(database.Skipped, "memory", "may not read")

	askRedis(t, server.URL(), "CONFIG SET maxmemory 20mb")
	contains(t, s.run("prove").stderr, "cannot create", "below its maxmemory")
	if keys := askRedis(t, server.URL(), "KEYS *"); keys != "[]" {
		t.Errorf("prove has written %s", keys)
	}
	askRedis(t, server.URL(), "CONFIG SET maxmemory 1")
	s.runDoctor().expect(database.Problem, "memory", "of its maxmemory")
}
