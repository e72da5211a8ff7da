package pgstore_test

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

func TestEnsureSchemaByTenAtOnce(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	url := testservers.Postgres(t).Database(t)
	var all sync.WaitGroup
	for range 10 {
		s := newStore(t, newPool(t, url, nil), pgstore.Options{Prefix: "own schema.rheo_", PayloadIndex: true})
		all.Go(func() {
			if err := s.EnsureSchema(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	openDatabase(t, url, pgstore.Options{Prefix: "own schema.rheo_"}, nil).createStream(t, "orders", 1)
}

// applyMigrations runs the first migrations with psql, as a migration tool does.
func applyMigrations(t *testing.T, url string, o pgstore.Options, first int) (names []string) {
	t.Helper()
	for name, sql := range pgstore.Migrations(&o) {
		if len(names) == first {
			break
		}
		runSQLFile(t, url, sql)
		names = append(names, name)
	}
	return names
}

// runSQLFile runs SQL in one transaction, like runSQL. It passes a file, because Linux limits an argument to 128 KiB.
func runSQLFile(t *testing.T, url, sql string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "migration.sql")
	failOn(t, os.WriteFile(file, []byte(sql), 0o600))
	out, err := testservers.Postgres(t).Run(t.Context(), "psql", "-d", url, "-XAtq", "-v", "ON_ERROR_STOP=1", "--single-transaction", "-f", file)
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

func runSQL(t *testing.T, url, sql string) {
	t.Helper()
	if out, err := testservers.Postgres(t).Run(t.Context(), "psql", "-d", url, "-XAtq", "-v", "ON_ERROR_STOP=1", "-c", sql); err != nil {
		t.Fatalf("%v: %s\n%s", err, out, sql)
	}
}

func TestMigrations(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	url := testservers.Postgres(t).Database(t)
	options := pgstore.Options{Prefix: `odd "schema.x_`, PayloadIndex: true}
	names := applyMigrations(t, url, options, 100)
	if want := []string{
		"0001_log", "0002_groups", "0003_views", "0004_group_config", "0005_conflicts", "0006_strikes", "0007_acked", "0008_retention",
		"0009_key_index", "0010_move_pending", "0011_scheduled", "0012_append", "0013_ack_event", "0014_waiting", "0015_ack_last",
		"0016_leases", "0017_functions", "0018_copied_marks", "0019_lease_new", "0020_time_marks", "0021_rejected_counts", "0022_limits", "0023_deleted_groups",
		"0024_rows", "0025_lag", "0026_set_local", "0027_rights", "0028_functions", "0029_queue_versions", "0030_functions",
		"0031_idle_keys", "0032_old_snapshots", "0033_redrive", "0034_only_rows", "0035_attempts", "payload_index",
	}; !slices.Equal(names, want) {
		t.Errorf("the migrations are %q, want %q", names, want)
	}
	s := newStore(t, newPool(t, url, nil), options)
	if err := s.Ping(t.Context()); err != nil {
		t.Errorf("ping: %v", err)
	}
	if err := s.EnsureSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	orders, err := rheo.New(s, nil).EnsureStream(t.Context(), "orders", nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := orders.Append(t.Context(), rheo.Event{}); err != nil {
		t.Fatal(err)
	}
}

// The data comes from a program that had only the first three migrations.
func TestUpgrade(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	ctx := t.Context()
	url := testservers.Postgres(t).Database(t)
	applyMigrations(t, url, pgstore.Options{}, 3)
	data, err := os.ReadFile("testdata/version3.sql")
	if err != nil {
		t.Fatal(err)
	}
	runSQL(t, url, string(data))
	err = newStore(t, newPool(t, url, nil), pgstore.Options{}).Ping(ctx)
	checkError(t, "ping before the upgrade", err, rheo.ErrRefused, "0004_group_config", "EnsureSchema")

	d := openDatabase(t, url, pgstore.Options{}, nil)
	groups, err := d.Stream("orders").Groups(ctx)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, g := range groups {
		c := g.Config
		if g.Idle > time.Hour {
			t.Errorf("group %s counts as abandoned for %v, although nobody could say that it is in use", g.Name, g.Idle)
		}
		got = append(got, fmt.Sprintf("%s: start %q, ordering %s, %d attempts, retries after %v to %v, frontiers %d and %d, %d dead letters",
			g.Name, c.Start, c.Ordering, c.MaxAttempts, c.MinRetryDelay, c.MaxRetryDelay,
			g.Partitions[0].Frontier, g.Partitions[1].Frontier, g.DeadLetters))
	}
	want := []string{
		`billing: start "", ordering none, 7 attempts, retries after 1s to 1h0m0s, frontiers 2 and 0, 1 dead letters`,
		`half: start "4.0", ordering none, 5 attempts, retries after 1s to 1h0m0s, frontiers 4 and 0, 0 dead letters`, // it had only partition 1
		`shipping: start "1.2", ordering partition, 5 attempts, retries after 1s to 1h0m0s, frontiers 1 and 2, 0 dead letters`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got groups\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}

	lease := store.Lease{ID: "778e9b7ad7d5a081-0-3", Receipt: "0-3", Partition: 0, Sequence: 3}
	held := &rheo.Delivery{Event: rheo.Event{Stream: "orders"}, Group: "billing", Lease: lease}
	if err := d.acknowledge(ctx, held); err != nil {
		t.Errorf("settle a lease of the old program: %v", err)
	}
	if _, err := d.Stream("orders").AppendTo(ctx, 0, rheo.Event{ID: "new"}); err != nil {
		t.Fatal(err)
	}
	for group, want := range map[string]string{"billing": "a4 b1 b2 b3 new pending", "half": "b1 b2 b3 new pending"} {
		deliveries, err := d.fetch(ctx, "orders", group, 100, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		var ids []string
		for _, delivery := range deliveries {
			ids = append(ids, delivery.ID)
		}
		slices.Sort(ids)
		checkIDs(t, group, ids, strings.Fields(want)...)
	}
}

func TestSchemaOfANewerProgram(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	migrate := func(sql string) error {
		if _, err := d.pool.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
		return d.store.EnsureSchema(t.Context())
	}
	if err := migrate("INSERT INTO rheo_migrations (version) VALUES (-999)"); err != nil {
		t.Fatalf("with a negative row for an unknown version: %v", err)
	}
	const insertNext = "INSERT INTO rheo_migrations (version) SELECT max(version) + 1 FROM rheo_migrations"
	checkError(t, "with the next version", migrate(insertNext), rheo.ErrRefused, "a newer version wrote this")
	err := migrate("INSERT INTO rheo_migrations (version) SELECT -max(version) FROM rheo_migrations")
	checkError(t, "with its negative row", err, rheo.ErrRefused, "a newer version wrote this")
	checkError(t, "Ping", d.store.Ping(t.Context()), rheo.ErrRefused, "a newer version wrote this")
	checkError(t, "Inspect", errorOf(d.store.Inspect(t.Context())), rheo.ErrRefused, "a newer version wrote this")
}

func TestUnusableDatabases(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	cluster := testservers.Postgres(t)
	url := cluster.Database(t)
	open := func(url string) (*rheo.Client, *pgstore.Store) {
		t.Helper()
		s := newStore(t, newPool(t, url, nil), pgstore.Options{WithoutNotify: true})
		return rheo.New(s, nil), s
	}
	ctx := t.Context()
	client, s := open(url)
	_, err := client.Stream("orders").Append(ctx, rheo.Event{})
	checkError(t, "no schema", err, rheo.ErrRefused, "EnsureSchema", "rheo migrate")
	_, err = client.Streams(ctx)
	checkError(t, "no schema", err, rheo.ErrRefused, "EnsureSchema")
	checkError(t, "no schema", s.Ping(ctx), rheo.ErrRefused, "EnsureSchema")
	_, unreachable := open("postgres://postgres@127.0.0.1:1/x?sslmode=disable")
	checkError(t, "no server", unreachable.Ping(ctx), rheo.ErrUnavailable, "127.0.0.1")
	_, missing := open(strings.Replace(url, "test_", "missing_", 1))
	checkError(t, "no such database", missing.EnsureSchema(ctx), rheo.ErrRefused, "does not exist")

	if err := s.EnsureSchema(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := client.EnsureStream(ctx, "orders", nil); err != nil {
		t.Fatal(err)
	}
	role := fmt.Sprintf("weak_%d", prefixes.Add(1))
	runSQL(t, url, "CREATE ROLE "+role+" LOGIN; GRANT SELECT ON rheo_streams, rheo_partitions, rheo_pending, rheo_moved TO "+role)
	weak, weakStore := open(strings.Replace(url, "postgres@", role+"@", 1))
	_, err = weak.Stream("orders").Append(ctx, rheo.Event{})
	checkError(t, "no permission to append", err, rheo.ErrRefused, "rheo_events", "denied")
	_, err = weakStore.Read(ctx, store.ReadRequest{Stream: "orders", Limit: 1})
	checkError(t, "no permission to read", err, rheo.ErrRefused, "rheo_events", "denied")
	events, err := s.Read(ctx, store.ReadRequest{Stream: "orders", Limit: 1})
	if err != nil || len(events) != 0 {
		t.Errorf("after a refused append: %v, %v; want no events", events, err)
	}
}

// Other calls blame a missing schema for these errors, and advise a migration.
func TestEnsureSchemaDoesNotAdviseItself(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	check := func(url string, kind error, text string) {
		t.Helper()
		_, err := startProgram(t, url, "")
		checkError(t, "EnsureSchema", err, kind, text)
		if said := fmt.Sprint(err); strings.Contains(said, "EnsureSchema") || strings.Contains(said, "rheo migrate") {
			t.Errorf("EnsureSchema advises itself: %v", err)
		}
	}
	url := testservers.Postgres(t).Database(t)
	role := fmt.Sprint("outsider_", prefixes.Add(1))
	runSQL(t, url, "CREATE ROLE "+role+" LOGIN; REVOKE ALL ON SCHEMA public FROM PUBLIC")
	check(strings.Replace(url, "postgres@", role+"@", 1), rheo.ErrRefused, "USAGE")

	runSQL(t, url, "CREATE TABLE rheo_migrations (name text)")
	check(url, rheo.ErrRefused, "another prefix")

	runSQL(t, url, "DROP TABLE rheo_migrations")
	applyMigrations(t, url, pgstore.Options{}, 1)
	runSQL(t, url, "ALTER TABLE rheo_events RENAME payload TO body") // migration 2 succeeds, and migration 3 fails
	check(url, rheo.ErrAmbiguous, "payload")
}

func TestInvalidOptions(t *testing.T) {
	t.Parallel()
	pool := newPool(t, "postgres://nobody@127.0.0.1:1/none", nil)
	for _, prefix := range []string{".x", strings.Repeat("x", 41), "nul\x00"} {
		o := pgstore.Options{Prefix: prefix}
		_, err := newStore(t, pool, o).Streams(t.Context())
		checkError(t, fmt.Sprintf("prefix %q", prefix), err, rheo.ErrInvalid, "Options.Prefix")
		for name := range pgstore.Migrations(&o) {
			t.Errorf("prefix %q has the migration %s", prefix, name)
		}
	}
	s := pgstore.New(nil, nil)
	for name, call := range map[string]func(context.Context) error{
		"Ping": s.Ping, "EnsureSchema": s.EnsureSchema,
		"Append": func(ctx context.Context) error {
			_, err := rheo.New(s, nil).Stream("orders").Append(ctx, rheo.Event{})
			return err
		},
	} {
		checkError(t, name+" without a pool", call(t.Context()), rheo.ErrInvalid, "pool")
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// Names, paths and values are data, also if they look like SQL.
func TestHostileText(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	ctx := t.Context()
	name := `'; DROP TABLE rheo_events; -- "quoted" $1 {events} %s 😀`
	stream := d.createStream(t, name, 1, name)
	event := rheo.Event{ID: name, Key: name, Type: name, Metadata: map[string]string{name: name}, Payload: []byte(`{"a') OR TRUE --": {"%s": "'"}}`)}
	if _, err := stream.Append(ctx, event, rheo.Event{}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		rheo.Condition
		found int
	}{
		{rheo.Condition{Field: "id", Op: "=", Value: name}, 1},
		{rheo.Condition{Field: "key", Op: "=", Value: name}, 1},
		{rheo.Condition{Field: "metadata." + name, Op: "=", Value: name}, 1},
		{rheo.Condition{Field: `payload.a') OR TRUE --.%s`, Op: "=", Value: "'"}, 1},
		{rheo.Condition{Field: `payload.a') OR TRUE --.%s`, Op: "<", Value: "'x"}, 1},
		{rheo.Condition{Field: "payload.x') OR ('1' = '1", Op: "=", Value: "y' OR '1'='1"}, 0},
	} {
		found, err := rheo.Collect(stream.Query(ctx, rheo.Filter{Where: []rheo.Condition{c.Condition}}, nil))
		if err != nil || len(found) != c.found {
			t.Errorf("%s %s %v: found %d events, %v; want %d", c.Field, c.Op, c.Value, len(found), err, c.found)
		}
	}
	deliveries := d.mustFetch(t, name, name, 2)
	if err := d.settle(ctx, store.Settlement{Outcome: store.Reject, Reason: name}, deliveries...); err != nil {
		t.Error(err)
	}
}

// Each call of pgStore.sql must name a file, and each file must be used.
func TestSQLFiles(t *testing.T) {
	t.Parallel()
	sources, err := os.ReadDir(".")
	if err != nil {
		t.Fatal(err)
	}
	var all []byte
	used := make(map[string]bool)
	names := regexp.MustCompile(`(?:sql\(|queue\w+\(batch, |fetchUnderLock\(ctx, partitions, |runStatement\(ctx, )"([a-z_/]+)"`)
	for _, source := range sources {
		if !strings.HasSuffix(source.Name(), ".go") {
			continue
		}
		code, err := os.ReadFile(source.Name())
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range names.FindAllStringSubmatch(string(code), -1) {
			used[match[1]] = true
		}
		all = append(all, code...)
	}
	for _, pattern := range []string{"*.sql", "rows/*.sql"} {
		files, err := fs.Glob(os.DirFS("sql"), pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			name := strings.TrimSuffix(file, ".sql")
			if !strings.Contains(string(all), `"`+name+`"`) {
				t.Errorf("no code uses sql/%s", file)
			}
			delete(used, name)
		}
	}
	for name := range used {
		t.Errorf("sql/%s.sql is missing", name)
	}
}
