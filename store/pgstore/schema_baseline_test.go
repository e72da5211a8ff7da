package pgstore_test

import (
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/pgstore"
)

// dumpNoise matches what differs between two dumps of the same database: applied_at, and psql's random key.
var dumpNoise = regexp.MustCompile(`(?m)\t\d{4}-\d\d-\d\d .*$|^\\(un)?restrict .*$`)

// installAndDump returns pg_dump's entry for each object, including its rows and privileges.
func installAndDump(t *testing.T, server *testservers.Cluster, prepare string, scripts iter.Seq2[string, string]) []string {
	t.Helper()
	url := server.Database(t)
	all := []string{prepare + ";"}
	for _, sql := range scripts {
		all = append(all, sql)
	}
	failOn(t, errorOf(newPool(t, url, nil).Exec(t.Context(), strings.Join(all, "\n"))))
	dump, err := server.Run(t.Context(), "pg_dump", "-d", url)
	failOn(t, err)
	entries := strings.Split(dumpNoise.ReplaceAllString(dump, ""), "\n\n--\n")
	for i, entry := range entries {
		if strings.Contains(entry, "Type: ACL") { // grants are listed in the order in which they were made
			entries[i] = strings.Join(slices.Sorted(strings.SplitSeq(entry, "\n")), "\n")
		}
	}
	return entries
}

func TestBaselineMatchesMigrations(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	server := testservers.OwnPostgres(t) // other tests must not see the role web_anon
	runSQL(t, server.URL("postgres"),
		"CREATE ROLE reader; CREATE ROLE inserter; CREATE ROLE updater; CREATE ROLE deleter; CREATE ROLE caller; CREATE ROLE web_anon")
	for name, c := range map[string]struct{ prefix, prepare string }{
		"defaults":    {},
		"open tables": {`odd "schema.x_`, "ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO PUBLIC"},
		"many roles": {"events.rheo_", hardenDefaults + `;
			ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reader;
			ALTER DEFAULT PRIVILEGES GRANT INSERT ON TABLES TO inserter;
			ALTER DEFAULT PRIVILEGES GRANT UPDATE ON TABLES TO updater;
			ALTER DEFAULT PRIVILEGES GRANT DELETE ON TABLES TO deleter;
			ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO web_anon;
			ALTER DEFAULT PRIVILEGES GRANT ALL ON SEQUENCES TO web_anon;
			ALTER DEFAULT PRIVILEGES GRANT ALL ON FUNCTIONS TO web_anon, caller`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			options := &pgstore.Options{Prefix: c.prefix, PayloadIndex: true}
			migrated := installAndDump(t, server, c.prepare, pgstore.Migrations(options))
			installed := installAndDump(t, server, c.prepare, pgstore.Baseline(options))
			for _, entry := range migrated {
				if !slices.Contains(installed, entry) {
					t.Errorf("only the migrations produce:\n%s", entry)
				}
			}
			for _, entry := range installed {
				if !slices.Contains(migrated, entry) {
					t.Errorf("only the baseline produces:\n%s", entry)
				}
			}
		})
	}
}

func TestEnsureSchemaAfterAReset(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, version := range []int{9, 24, 30, 33} {
		t.Run(fmt.Sprint("of version ", version), func(t *testing.T) {
			t.Parallel()
			url := testservers.Postgres(t).Database(t)
			runMigrations(t, url, 1, version)
			runSQL(t, url, "CREATE VIEW rheo_mine AS SELECT rheo_instant(0)")
			pool := newPool(t, url, nil)
			runSQL(t, url, queryValue[string](t, pool,
				"SELECT 'DROP TABLE ' || string_agg(tablename, ', ') || ' CASCADE' FROM pg_tables WHERE schemaname = 'public'"))

			d := openDatabase(t, url, pgstore.Options{}, nil)
			d.appendAndConsume(t)
			runSQL(t, url, "TABLE rheo_mine; TABLE rheo_lag; SELECT rheo_append('orders')")
		})
	}
}
