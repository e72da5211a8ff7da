package pgstore_test

import (
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/pgstore"
)

func TestBadSettings(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const exec = "&default_query_exec_mode=exec"
	url := testservers.Postgres(t).Database(t)
	bad := map[string]string{
		"client_encoding": "&client_encoding=LATIN1", "session_replication_role": "&session_replication_role=replica",
		"DateStyle": exec + "&DateStyle=German", "bytea_output": exec + "&bytea_output=escape", "array_nulls": exec + "&array_nulls=off",
	}
	for name, parameters := range bad {
		s := newStore(t, newPool(t, url+parameters, nil), pgstore.Options{})
		checkError(t, "a new installation", s.EnsureSchema(t.Context()), rheo.ErrRefused, name)
	}
	applyMigrations(t, url, pgstore.Options{}, 100)
	s := newStore(t, newPool(t, url+bad["client_encoding"], nil), pgstore.Options{})
	checkError(t, "the first stream", s.EnsureStream(t.Context(), "orders", rheo.StreamConfig{}), rheo.ErrRefused, "client_encoding=UTF8")

	openDatabase(t, url+"&DateStyle=German&bytea_output=escape", pgstore.Options{}, nil).createStream(t, "orders", 1) // the formats are binary
	for name, parameters := range bad {
		var log strings.Builder
		s := newStore(t, newPool(t, url+parameters, nil), pgstore.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		for range 2 {
			if err := s.EnsureSchema(t.Context()); err != nil || strings.Count(log.String(), "WARN") != 1 || !strings.Contains(log.String(), name) {
				t.Errorf("an installation with a stream and a bad %s: %v, want one warning:\n%s", name, err, &log)
			}
		}
	}
}

// The database has each bad setting as its default. The log says how to override it.
func TestAdviceOnSettings(t *testing.T) {
	t.Parallel()
	d := newClosedDatabase(t)
	d.createStream(t, "orders", 1)
	role, roleURL := newRole(t, d.url, "public")
	url := roleURL + "&default_query_exec_mode=exec"
	database := queryValue[string](t, d.pool, "SELECT current_database()")
	for setting, advice := range map[string]string{
		"client_encoding = LATIN1": "add client_encoding=UTF8 to the URL", "session_replication_role = replica": "set it to origin",
		"DateStyle = German": "run ALTER ROLE", "bytea_output = escape": "run ALTER ROLE", "array_nulls = off": "run ALTER ROLE",
	} {
		runSQL(t, d.url, "ALTER DATABASE "+database+" SET "+setting)
		log, err := startProgram(t, url, "")
		failOn(t, err)
		checkContains(t, "the log with "+setting, log, advice)
		switch advice {
		case "run ALTER ROLE":
			runSQL(t, roleURL, regexp.MustCompile(`ALTER ROLE [^"]*`).FindString(log))
		case "set it to origin":
			runSQL(t, d.url, "ALTER ROLE "+role+" SET session_replication_role = origin")
		default:
			url += "&client_encoding=UTF8"
		}
		if log, err := startProgram(t, url, ""); err != nil || log != "" {
			t.Fatalf("after following %q: %v\n%s", advice, err, log)
		}
	}
}

// An earlier version has created a stream in a database with another encoding.
func TestOtherEncodingChangesNoPayload(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	cluster, name := testservers.Postgres(t), fmt.Sprint("latin_", prefixes.Add(1))
	runSQL(t, cluster.URL("postgres"), "CREATE DATABASE "+name+" ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0")
	url := cluster.URL(name)
	checkError(t, "a new installation", newStore(t, newPool(t, url, nil), pgstore.Options{}).EnsureSchema(t.Context()), rheo.ErrRefused, "UTF8")
	applyMigrations(t, url, pgstore.Options{}, 100)
	runSQL(t, url, "INSERT INTO rheo_streams (id, name, partitions, created_at) OVERRIDING SYSTEM VALUE VALUES (-1, 'old', 1, now())")

	d := openDatabase(t, url, pgstore.Options{Logger: slog.New(slog.DiscardHandler)}, nil)
	stream := d.createStream(t, "orders", 1)
	changed := rheo.Event{Payload: []byte(`"Zo\u00eb"`)}
	_, err := stream.Append(t.Context(), changed)
	checkError(t, "Append", err, rheo.ErrRefused, `\u00eb`)
	tx, err := d.pool.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tx.Rollback(t.Context()) }()
	checkError(t, "AppendTx", stream.AppendTx(t.Context(), pgstore.PgxTx(tx), changed), rheo.ErrRefused, `\u00eb`)
	if _, err := stream.Append(t.Context(), rheo.Event{Payload: []byte(`"Zoë € \u003c \\u00eb"`)}); err != nil {
		t.Fatal(err)
	}
	events, err := rheo.Collect(stream.Query(t.Context(), rheo.Filter{}, nil))
	if want := `"Zoë € < \\u00eb"`; err != nil || len(events) != 1 || string(events[0].Payload) != want {
		t.Errorf("got %v, %v; want one event with %s", events, err, want)
	}
}

func TestFuzzySearchLimit(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	url := testservers.Postgres(t).Database(t) + "&gin_fuzzy_search_limit=1"
	stream := openDatabase(t, url, pgstore.Options{PayloadIndex: true}, nil).createStream(t, "orders", 1)
	events := make([]rheo.Event, 2000)
	for i := range events {
		events[i].Payload = rheo.JSON(map[string]int{"customer": i % 100})
	}
	if _, err := stream.Append(t.Context(), events...); err != nil {
		t.Fatal(err)
	}
	runSQL(t, url[:strings.LastIndex(url, "&")], "VACUUM ANALYZE rheo_events") // until then, the index has the events in a plain list
	found, err := rheo.Collect(stream.Query(t.Context(), rheo.Filter{Where: []rheo.Condition{{Field: "payload.customer", Op: "=", Value: 7}}}, nil))
	if err != nil || len(found) != 20 {
		t.Errorf("found %d events, %v; want 20", len(found), err)
	}
}

func TestUnknownCodesPass(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	stream := d.createStream(t, "orders", 1)
	for code, want := range map[string]error{
		"XX000": rheo.ErrAmbiguous, "08007": rheo.ErrAmbiguous, "53100": rheo.ErrUnavailable, "23514": rheo.ErrRefused,
	} {
		_, err := d.pool.Exec(t.Context(), "CREATE OR REPLACE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE SQLSTATE '"+code+"'; END $$;"+
			"CREATE OR REPLACE TRIGGER fail BEFORE INSERT ON rheo_events EXECUTE FUNCTION fail()")
		if err != nil {
			t.Fatal(err)
		}
		_, err = stream.Append(t.Context(), rheo.Event{})
		checkError(t, code, err, want, code)
	}
}

func TestDumpWithoutData(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	url := testservers.Postgres(t).Database(t)
	d := openDatabase(t, url, pgstore.Options{}, nil)
	for _, loss := range []string{"DELETE FROM rheo_migrations WHERE version > 0", "TRUNCATE rheo_migrations"} {
		runSQL(t, url, loss)
		err := d.store.EnsureSchema(t.Context())
		checkError(t, loss, err, rheo.ErrRefused, "dump")
		for _, script := range pgstore.Baseline(nil) {
			checkContains(t, "the baseline's error", fmt.Sprint(errorOf(d.pool.Exec(t.Context(), script))), "no record of their version")
		}
		_, remedy, _ := strings.Cut(fmt.Sprint(err), "run: ")
		runSQL(t, url, remedy)
	}
	openDatabase(t, url, pgstore.Options{}, nil).createStream(t, "orders", 1)
}
