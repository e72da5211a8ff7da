package mysqlstore_test

import (
	"iter"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

// installAndDescribe returns the definition of each table and view, and the recorded versions.
func installAndDescribe(t *testing.T, scripts iter.Seq2[string, string]) map[string]string {
	t.Helper()
	db := openPool(t, newDatabase(t)+"?multiStatements=true")
	for _, script := range scripts {
		execSQL(t, db, script)
	}
	database := queryValue[string](t, db, "SELECT DATABASE()")
	found := map[string]string{"versions": queryValue[string](t, db, "SELECT GROUP_CONCAT(version ORDER BY version) FROM shop_migrations")}
	const list = "SELECT GROUP_CONCAT(table_name) FROM information_schema.tables WHERE table_schema = DATABASE() AND table_type "
	var definition, ignored string
	for name := range strings.SplitSeq(queryValue[string](t, db, list+"<> 'VIEW'"), ",") {
		noError(t, db.QueryRowContext(t.Context(), "SHOW CREATE TABLE "+name).Scan(&ignored, &definition))
		found[name] = definition
	}
	for name := range strings.SplitSeq(queryValue[string](t, db, list+"= 'VIEW'"), ",") {
		noError(t, db.QueryRowContext(t.Context(), "SHOW CREATE VIEW "+name).Scan(&ignored, &definition, &ignored, &ignored))
		found[name] = strings.ReplaceAll(definition, database, "")
	}
	return found
}

func TestBaselineMatchesMigrations(t *testing.T) {
	tier.Ordinary(t)
	options := &mysqlstore.Options{Prefix: "shop_"}
	migrated := installAndDescribe(t, mysqlstore.Migrations(options))
	installed := installAndDescribe(t, mysqlstore.Baseline(options))
	checkEqual(t, "number of objects", len(installed), len(migrated))
	for name, want := range migrated {
		checkEqual(t, name, installed[name], want)
	}
}
