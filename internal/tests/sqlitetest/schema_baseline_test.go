package sqlitetest_test

import (
	"iter"
	"regexp"
	"testing"

	"github.com/rheo-go/rheo/store/sqlitestore"
)

var commentOrSpace = regexp.MustCompile(`--.*| +|\n`)

// installAndDescribe returns the statement of each object, and the recorded versions.
func installAndDescribe(t *testing.T, scripts iter.Seq2[string, string]) map[string]string {
	t.Helper()
	db := mattnWAL.open(t, newPath(t))
	for name, text := range scripts {
		if _, err := db.ExecContext(t.Context(), text); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	rows, err := db.QueryContext(t.Context(), `SELECT name, coalesce(sql, type) FROM sqlite_master
		UNION ALL SELECT 'version ' || version, 'applied' FROM "shop's_schema"`)
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	found := make(map[string]string)
	for rows.Next() {
		var name, statement string
		if err := rows.Scan(&name, &statement); err != nil {
			t.Fatal(err)
		}
		found[name] = commentOrSpace.ReplaceAllString(statement, "")
	}
	if err := rows.Err(); err != nil {
		t.Fatal(err)
	}
	return found
}

func TestBaselineMatchesMigrations(t *testing.T) {
	t.Parallel()
	options := &sqlitestore.Options{Prefix: "shop's_"}
	migrated := installAndDescribe(t, sqlitestore.Migrations(options))
	installed := installAndDescribe(t, sqlitestore.Baseline(options))
	if len(installed) != len(migrated) {
		t.Errorf("the baseline produces %d objects, and the migrations %d", len(installed), len(migrated))
	}
	for name, want := range migrated {
		if installed[name] != want {
			t.Errorf("%s: the baseline produces\n%s\nand the migrations\n%s", name, installed[name], want)
		}
	}
}
