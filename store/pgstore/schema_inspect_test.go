package pgstore_test

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/pgstore"
)

// sharedLog is a log that a test can read while a store writes it.
type sharedLog struct {
	mutex sync.Mutex
	text  strings.Builder
}

func (l *sharedLog) Write(line []byte) (int, error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.text.Write(line)
}

func (l *sharedLog) String() string {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.text.String()
}

func (l *sharedLog) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// startProgram calls EnsureSchema in a new store, and returns its log.
func startProgram(t *testing.T, url, prefix string) (log string, err error) {
	t.Helper()
	var l sharedLog
	pool := newPool(t, url, nil)
	defer pool.Close()
	err = newStore(t, pool, pgstore.Options{Prefix: prefix, Logger: l.logger()}).EnsureSchema(t.Context())
	return l.String(), err
}

// inspect returns the defects, one in each line.
func (d *database) inspect(t *testing.T) string {
	t.Helper()
	defects, err := d.store.Inspect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for _, defect := range defects {
		lines = append(lines, string(defect.Severity)+": "+defect.String())
	}
	return strings.Join(lines, "\n")
}

// newRole returns a role that may read and write the tables, but owns nothing, and the URL with which it connects.
func newRole(t *testing.T, url, schema string) (role, roleURL string) {
	t.Helper()
	role = fmt.Sprint("app_", prefixes.Add(1))
	runSQL(t, url, fmt.Sprintf(`CREATE ROLE %[1]s LOGIN; GRANT USAGE ON SCHEMA %[2]s TO %[1]s;
		GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA %[2]s TO %[1]s`, role, schema))
	return role, strings.Replace(url, "postgres@", role+"@", 1)
}

// newClosedDatabase is like newDatabase. Only the owner may create objects in the schema, which is not the default of PostgreSQL 14.
func newClosedDatabase(t *testing.T) *database {
	t.Helper()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	runSQL(t, d.url, "REVOKE CREATE ON SCHEMA public FROM PUBLIC")
	return d
}

func checkContains(t *testing.T, what, text, want string) {
	t.Helper()
	if !strings.Contains(text, want) {
		t.Errorf("%s lacks %q:\n%s", what, want, text)
	}
}

func TestEnsureSchemaRepairs(t *testing.T) {
	t.Parallel()
	d := newClosedDatabase(t)
	d.createStream(t, "orders", 1, "g")
	d.addPending(t, "orders", 20)
	role, roleURL := newRole(t, d.url, "public")
	runSQL(t, d.url, "GRANT EXECUTE ON FUNCTION rheo_append TO "+role+"; GRANT SELECT ON SEQUENCE rheo_pending_serial_seq TO "+role)
	for _, url := range []string{d.url, roleURL} {
		if log, err := startProgram(t, url, ""); err != nil || log != "" {
			t.Fatalf("with an intact schema: %v\n%s", err, log)
		}
	}
	const describe = `SELECT concat_ws(E'\n',
		(SELECT string_agg(pg_get_triggerdef(oid) || tgenabled::text, ' ' ORDER BY tgname, tgrelid::regclass::text) FROM pg_trigger WHERE NOT tgisinternal),
		(SELECT string_agg(md5(definition), ' ' ORDER BY viewname) FROM pg_views WHERE schemaname = 'public'),
		(SELECT proacl::text || proconfig::text FROM pg_proc WHERE proname = 'rheo_append'),
		(SELECT cache_size || ' ' || (last_value >= 20) FROM pg_sequences WHERE sequencename = 'rheo_pending_serial_seq'))`
	intact := queryValue[string](t, d.pool, describe)
	for damage, text := range map[string]string{
		"DROP TRIGGER rheo_count_removed ON rheo_rejected":               "trigger on rheo_rejected",
		"ALTER SEQUENCE rheo_pending_serial_seq CACHE 50":                "CACHE 50",
		"ALTER SEQUENCE rheo_pending_serial_seq RESTART":                 "behind the serial 20",
		"UPDATE pg_proc SET proacl = NULL WHERE proname = 'rheo_append'": "Every role may call rheo_append",
		"DROP VIEW rheo_lag": "view rheo_lag",
		"ALTER TABLE rheo_kept RENAME TO old; CREATE TABLE rheo_kept (LIKE old INCLUDING ALL); DROP TRIGGER rheo_finish_erased ON old": "view rheo_dead_letters",
		"DROP TRIGGER rheo_commit_noted ON rheo_noted":                    "trigger on rheo_noted",
		"ALTER TABLE rheo_noted ENABLE REPLICA TRIGGER rheo_commit_noted": "trigger on rheo_noted",
		"ALTER TABLE rheo_noted DISABLE TRIGGER ALL":                      "trigger on rheo_noted",
		"ALTER TABLE rheo_events DISABLE TRIGGER USER":                    "trigger on rheo_events",
		"DROP TRIGGER rheo_drop_cursor ON rheo_ledgers":                   "trigger on rheo_ledgers",
	} {
		runSQL(t, d.url, damage)
		checkContains(t, "Inspect after "+damage, d.inspect(t), text)
		log, err := startProgram(t, roleURL, "")
		if err != nil || !strings.Contains(log, text) || !strings.Contains(log, "rheo migrate") || strings.Contains(log, "run rheo migrate") {
			t.Errorf("after %s, a role that owns nothing gets %v, and logs:\n%s", damage, err, log)
		}
		log, err = startProgram(t, d.url, "")
		if err != nil || !strings.Contains(log, text) || !strings.Contains(log, "repaired") {
			t.Errorf("after %s, the owner gets %v, and logs:\n%s", damage, err, log)
		}
		if got := queryValue[string](t, d.pool, describe); got != intact {
			t.Fatalf("after %s and the repair, the schema has\n%s\nwant\n%s", damage, got, intact)
		}
	}
}

func TestEnsureSchemaNamesWhatItCannotRepair(t *testing.T) {
	t.Parallel()
	d := newClosedDatabase(t)
	_, roleURL := newRole(t, d.url, "public")
	for _, c := range []struct{ damage, text, undo string }{ // without undo, the command of the defect must help
		{"GRANT EXECUTE ON FUNCTION rheo_append TO PUBLIC", "Every role may call rheo_append", ""},
		{
			`UPDATE pg_proc SET proacl = NULL WHERE proname = 'rheo_append';
			CREATE FUNCTION publish() RETURNS text LANGUAGE sql AS $$ SELECT rheo_append('orders') $$`, "through a trigger", "",
		},
		{"GRANT CREATE ON SCHEMA public TO PUBLIC", "PUBLIC may create functions in the schema public", ""},
		{"CREATE SCHEMA other; ALTER FUNCTION rheo_next_due_by SET SCHEMA other; ALTER TABLE rheo_moved SET SCHEMA other", "lacks rheo_moved, rheo_next_due_by", ""},
		{"CREATE TABLE child () INHERITS (rheo_events)", "rheo_events is inherited", "DROP TABLE child"},
		{"ALTER TABLE rheo_events ENABLE ROW LEVEL SECURITY", "Row-level security", "ALTER TABLE rheo_events DISABLE ROW LEVEL SECURITY"},
		{"ALTER TABLE rheo_moved RENAME TO old; CREATE TABLE rheo_moved (LIKE old) PARTITION BY LIST (stream_id)", "rheo_moved is partitioned", "DROP TABLE rheo_moved"},
	} {
		if defects := d.inspect(t); defects != "" {
			t.Fatalf("before %s:\n%s", c.damage, defects)
		}
		runSQL(t, d.url, c.damage)
		url := d.url
		if strings.Contains(c.damage, "SECURITY") {
			url = roleURL // it does not apply to the owner
		}
		log, err := startProgram(t, url, "")
		if err != nil || !strings.Contains(log, c.text) || strings.Contains(log, "repaired") || strings.Contains(log, "rheo migrate") {
			t.Errorf("after %s: %v, and the log:\n%s", c.damage, err, log)
		}
		if c.undo == "" {
			defects, err := d.store.Inspect(t.Context())
			if err != nil || len(defects) != 1 {
				t.Fatalf("after %s: %v, %v; want one defect", c.damage, defects, err)
			}
			c.undo = defects[0].Command
		}
		runSQL(t, d.url, c.undo)
	}
	runSQL(t, d.url, "ALTER TABLE rheo_migrations ENABLE ROW LEVEL SECURITY")
	_, err := startProgram(t, roleURL, "")
	checkError(t, "hidden migrations", err, rheo.ErrRefused, "row-level security")
}

// People restore beside their present data in this way.
func TestRenamedSchema(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for name, open := range map[string]func(url, schema string) (storeURL, prefix string){
		"in the prefix": func(url, schema string) (string, string) { return url, schema + ".rheo_" },
		"in the path":   func(url, schema string) (string, string) { return url + "&search_path=" + schema, "" },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := testservers.Postgres(t).Database(t)
			liveURL, livePrefix := open(url, "live")
			createLive := func() {
				runSQL(t, url, "CREATE SCHEMA live")
				openDatabase(t, liveURL, pgstore.Options{Prefix: livePrefix}, nil).createStream(t, "orders", 1, "g")
			}
			createLive()
			runSQL(t, url, "ALTER SCHEMA live RENAME TO copy")
			createLive()

			copyURL, prefix := open(url, "copy")
			s := newStore(t, newPool(t, copyURL, nil), pgstore.Options{Prefix: prefix})
			checkError(t, "Ping", s.Ping(t.Context()), rheo.ErrRefused, "rename", "EnsureSchema")
			_, roleURL := newRole(t, url, "copy")
			roleURL, _ = open(roleURL, "copy")
			_, err := startProgram(t, roleURL, prefix)
			checkError(t, "a role that owns nothing", err, rheo.ErrRefused, "rename", "owns the tables")
			runSQL(t, url, "INSERT INTO copy.rheo_migrations VALUES (999)")
			checkError(t, "an older program", s.EnsureSchema(t.Context()), rheo.ErrRefused, "a newer version wrote this")
			runSQL(t, url, "DELETE FROM copy.rheo_migrations WHERE version = 999")

			d := openDatabase(t, copyURL, pgstore.Options{Prefix: prefix, Logger: slog.New(slog.DiscardHandler)}, nil)
			const namesOldSchema = `SELECT coalesce(string_agg(proname, ' '), '') FROM pg_proc
				WHERE pronamespace = 'copy'::regnamespace AND pg_get_functiondef(oid) ~ '\mlive\M'`
			if stale := queryValue[string](t, d.pool, namesOldSchema); stale != "" {
				t.Errorf("these functions still name the old schema: %s", stale)
			}
			queryValue[string](t, d.pool, "SELECT copy.rheo_append('orders')")
			d.mustFetch(t, "orders", "g", 1)
		})
	}
}

func TestStoreLaterInThePath(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	url := testservers.Postgres(t).Database(t)
	applyMigrations(t, url, pgstore.Options{}, 9)
	runSQL(t, url, "REVOKE CREATE ON SCHEMA public FROM PUBLIC; CREATE SCHEMA tenant")
	tenantURL := url + "&search_path=tenant,public"
	log, err := startProgram(t, tenantURL, "")
	if err != nil {
		t.Fatal(err)
	}
	checkContains(t, "the log", log, "begins with tenant, but leads to the store in the schema public")
	runSQL(t, url, "DROP SCHEMA tenant; CREATE SCHEMA tenant") // it fails if the migrations have created something there
	for _, prefix := range []string{"public.rheo_", "tenant.rheo_"} {
		if log, err := startProgram(t, tenantURL, prefix); err != nil || log != "" {
			t.Errorf("with the prefix %s: %v\n%s", prefix, err, log)
		}
	}
}

// Logical replication copies the marks and the pending events, but not the sequence. No program starts again after the move.
func TestCopiedMarkHidesNoEvents(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, left := range []int{0, 1200} {
		d := newDatabaseForMarks(t, testservers.Postgres(t))
		orders := d.createStream(t, "orders", 1)
		for range 3 {
			d.moveBurst(t)
		}
		d.addPending(t, "orders", left)
		runSQL(t, d.url, `WITH old AS (DELETE FROM rheo_moved RETURNING *) INSERT INTO rheo_moved SELECT * FROM old;
			ALTER SEQUENCE rheo_pending_serial_seq RESTART`)
		d.ids(t, "orders", 0)
		d.commitEvents(t, orders, rheo.Event{ID: "first"})
		if _, err := orders.Append(t.Context(), rheo.Event{ID: "second"}); err != nil {
			t.Fatal(err)
		}
		checkIDs(t, "the end of the log", d.ids(t, "orders", 0)[6000+left:], "first", "second")
	}
}
