//go:build unix

package cli

import (
	"database/sql"
	"fmt"
	"regexp"
	"strings"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

func TestPrintedBaselineIsReviewable(t *testing.T) {
	t.Parallel()
	create := regexp.MustCompile(`(?m)^(--.*\n)?CREATE [A-Z ]*?(TABLE|INDEX|VIEW|TYPE|FUNCTION) (?:IF NOT EXISTS )?([^ (]+)`)
	for _, url := range []string{"postgres://127.0.0.1/shop", "mysql://root@127.0.0.1/shop", "sqlite:shop.db"} {
		script := (&shellOf{t: t, store: url}).ok("migrate", "--print")
		if strings.Contains(script, "DROP ") {
			t.Errorf("%s: the baseline drops something", url)
		}
		defined := make(map[string]bool)
		isPastTables := false
		for _, match := range create.FindAllStringSubmatch(script, -1) {
			kind := match[2]
			object := kind + " " + match[3]
			if defined[object] {
				t.Errorf("%s: %s is defined twice", url, object)
			}
			if kind == "TABLE" && (isPastTables || match[1] == "") {
				t.Errorf("%s: %s must have a comment, and come before the other objects", url, object)
			}
			defined[object] = true
			isPastTables = kind != "TABLE" && kind != "INDEX"
		}
		if !isPastTables {
			t.Errorf("%s: the baseline does not end with its views", url)
		}
	}
}

// The lag view of migration 10 has a column reference that stops sqlc.
func TestPrintedMySQLUpgradeOmitsReplacedViews(t *testing.T) {
	t.Parallel()
	script := (&shellOf{t: t, store: "mysql://root@127.0.0.1/shop"}).ok("migrate", "--print", "--after", "0")
	if n := strings.Count(script, "VIEW `rheo_lag`"); n != 1 {
		t.Errorf("the script defines rheo_lag %d times", n)
	}
	contains(t, script, "VIEW `rheo_event_log`", "VALUES (10), (-10);", "GROUP BY numbers.group_id")
}

// resettableStore is an empty database, and the SQL with which a migration tool would reset it.
type resettableStore struct {
	*shellOf
	db           *sql.DB
	listTables   string
	dropTable    string // a format string
	versionTable string
}

func openResettable(t *testing.T, driver string) resettableStore {
	t.Helper()
	s := resettableStore{dropTable: "DROP TABLE %s CASCADE", versionTable: "rheo_migrations"}
	var dsn string
	switch driver {
	case "pgx":
		s.shellOf = newPostgres(t)
		dsn = s.store
		s.listTables = "SELECT string_agg(tablename, ',') FROM pg_tables WHERE schemaname = 'public'"
	case "mysql":
		server := testservers.MySQL(t)
		name := server.CreateDatabase(t)
		s.shellOf = &shellOf{t: t, store: server.URL(name)}
		dsn = server.DSN(name) + "?multiStatements=true"
		s.listTables = "SELECT GROUP_CONCAT(table_name) FROM information_schema.tables WHERE table_schema = DATABASE() AND table_type <> 'VIEW'"
	default:
		s.shellOf = newSQLite(t)
		dsn = strings.TrimPrefix(s.store, "sqlite:") + "?_pragma=journal_mode(WAL)"
		s.listTables = "SELECT group_concat(name) FROM sqlite_master WHERE type = 'table'"
		s.dropTable = "DROP TABLE %s"
		s.versionTable = "rheo_schema"
	}
	db, err := sql.Open(driver, dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	s.db = db
	return s
}

func (s resettableStore) execute(script string) {
	s.t.Helper()
	if _, err := s.db.ExecContext(s.t.Context(), script); err != nil {
		s.t.Fatal(err)
	}
}

func (s resettableStore) dropAllTables() {
	s.t.Helper()
	for table := range strings.SplitSeq(s.sql(s.db, s.listTables), ",") {
		s.execute(fmt.Sprintf(s.dropTable, table))
	}
}

func TestInstallAfterAReset(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, driver := range []string{"pgx", "mysql", "sqlite"} {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			s := openResettable(t, driver)
			s.execute(s.ok("migrate", "--print", "--after", "0"))
			s.dropAllTables()
			s.execute(s.ok("migrate", "--print"))
			s.createOne(t)
			s.dropAllTables()
			s.ok("migrate")
			s.createOne(t)
		})
	}
}

func TestInstallRefusesAnIncompleteStore(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, driver := range []string{"pgx", "mysql", "sqlite"} {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			s := openResettable(t, driver)
			for _, table := range []string{"rheo_streams", "rheo_scheduled", s.versionTable} {
				s.ok("migrate")
				s.createOne(t)
				s.execute(fmt.Sprintf(s.dropTable, table))

				s.refused(exitFailed, "tables are missing: "+table, "migrate")
				report := s.run("doctor", "--json").stdout
				contains(t, report, "tables are missing: "+table)
				if strings.Contains(report, "rheo migrate") {
					t.Errorf("without %s, doctor recommends a command that fails:\n%s", table, report)
				}
				_, err := s.db.ExecContext(t.Context(), s.ok("migrate", "--print"))
				contains(t, fmt.Sprint(err), "tables are missing")
				if events := s.sql(s.db, "SELECT count(*) FROM rheo_events"); events != "1" {
					t.Errorf("without %s, %s events are left, want 1", table, events)
				}
				s.dropAllTables() // as the error advises
			}
		})
	}
}

func TestPrintedBaselineRefusesAnOlderPostgres(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := openResettable(t, "pgx")
	old, _, _ := strings.Cut(s.ok("migrate", "--print", "--after", "0"), "-- 0010_")
	s.execute(old)
	_, err := s.db.ExecContext(t.Context(), s.ok("migrate", "--print"))
	contains(t, fmt.Sprint(err), "--print --after 9")
}
