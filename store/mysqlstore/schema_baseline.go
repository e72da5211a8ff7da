package mysqlstore

import (
	_ "embed" // the baseline's template
	"fmt"
	"iter"
	"strings"
	"sync"

	"github.com/rheo-go/rheo/internal/sqlschema"
)

// The baseline copies each object's latest statement from the migrations, and TestBaselineMatchesMigrations fails if
// the two disagree. It can also upgrade an older schema, but only as long as no migration alters a table.

//go:embed baseline/install.sql
var baselineTemplate string

// Baseline is like [Migrations], but for a new installation. Instead of the schema's history, it yields one script
// that defines each object once. The script's name starts with its version, and later migrations apply on top of it.
//
// Run all of the script's statements on the same connection. It fails if an existing store has lost some of its
// tables.
func Baseline(options *Options) iter.Seq2[string, string] {
	prefix := options.withDefaults().Prefix
	return func(yield func(name, sql string) bool) {
		if checkPrefix(prefix) != nil {
			return
		}
		var checks []string
		for _, table := range listRequiredTables() {
			checks = append(checks, fmt.Sprintf("(%d, FIND_IN_SET('%s', @rheo_tables))", table.Version, table.Name))
		}
		script := strings.NewReplacer(
			"@PREFIX", prefix,
			"@TABLE_NAMES", quoteRequiredTables(prefix),
			"@TABLE_CHECKS", sqlschema.JoinInLines(checks, 2),
			"{", "`"+prefix,
			"}", "`",
		).Replace(parsedSchema().Expand(baselineTemplate))
		yield(parsedSchema().BaselineName(), script)
	}
}

var parsedSchema = sync.OnceValue(func() *sqlschema.Schema {
	var texts []string
	files, _ := sqlFiles.ReadDir("migrations") // reading embedded files can't fail
	for _, file := range files {
		text, _ := sqlFiles.ReadFile("migrations/" + file.Name())
		texts = append(texts, string(text))
	}
	return sqlschema.Parse("migrations", texts)
})
