package sqlitestore

import (
	_ "embed" // the baseline's templates
	"iter"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/rheo-go/rheo/internal/sqlschema"
)

// The baseline copies each object's latest statement from the migrations, and writes out only the tables that a
// migration has altered. TestBaselineMatchesMigrations fails if the two disagree.

//go:embed baseline/start.sql
var baselineStart string

//go:embed baseline/check.sql
var baselineCheck string

//go:embed baseline/objects.sql
var baselineObjects string

// Baseline is like [Migrations], but for a new installation. Instead of the schema's history, it yields one script
// that defines each object once. The script's name starts with its version, and later migrations apply on top of it.
//
// Run the script in a transaction. It does nothing if the schema is up to date, and fails if the schema is older or if
// only some of its tables exist.
func Baseline(options *Options) iter.Seq2[string, string] {
	o := options.withDefaults()
	return func(yield func(name, text string) bool) {
		if o.validate() != nil {
			return
		}
		var names []string
		for _, table := range parsedSchema().Tables()[1:] {
			names = append(names, "'"+strings.ReplaceAll(o.Prefix+table.Name, "'", "''")+"'")
		}
		fill := strings.NewReplacer("@TABLE_NAMES", sqlschema.JoinInLines(names, 5), "@TABLE_COUNT", strconv.Itoa(len(names)))
		script := addPrefix(o.Prefix, expandBaseline(baselineStart+"\n"+baselineCheck+"\n"+baselineObjects))
		yield(parsedSchema().BaselineName(), fill.Replace(script))
	}
}

// planInstallation returns the baseline for a database that readVersion has found empty. Only the views and the version
// table may be left over from a reset, so any other object with one of our names causes an error.
func planInstallation() migration {
	objects := strings.ReplaceAll(parsedSchema().Expand(baselineObjects), "CREATE VIEW ", "CREATE VIEW IF NOT EXISTS ")
	return migration{parsedSchema().BaselineName(), expandBaseline(baselineStart) + objects}
}

var parsedSchema = sync.OnceValue(func() *sqlschema.Schema {
	var texts []string
	for _, m := range migrations {
		texts = append(texts, m.text)
	}
	return sqlschema.Parse("schema", texts)
})

var createKeywords = regexp.MustCompile(`(?m)^CREATE (?:UNIQUE )?\w+ `)

// expandBaseline adds IF NOT EXISTS to every statement, because a script cannot skip statements in any other way.
func expandBaseline(template string) string {
	return createKeywords.ReplaceAllString(parsedSchema().Expand(template), "${0}IF NOT EXISTS ")
}
