package pgstore

import (
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/rheo-go/rheo/internal/sqlschema"
)

// The baseline is assembled from the templates in sql/baseline, the files in sql/functions, and the latest statements
// in the migrations. A migration that changes only functions or existing views therefore needs no change here.
// TestBaselineMatchesMigrations fails if the baseline and the migrations disagree.

// Baseline is like [Migrations], but for a new installation. Instead of the schema's history, it yields one script
// that defines each object once, followed by the payload index if the options ask for it. The script's name starts
// with its version, and later migrations apply on top of it.
//
// The script does nothing if the schema is up to date. It fails if the schema is older, or if only some of its tables
// exist.
func Baseline(options *Options) iter.Seq2[string, string] {
	return yieldScripts(options, func(n names, yield func(name, sql string) bool) bool {
		return yield(parsedSchema().BaselineName(), n.fillBaseline())
	})
}

func (n names) fillBaseline() string {
	return strings.Replace(n.fillNames(baselineSQL()), "@CREATE_SCHEMA", n.createSchema(), 1) + "\n"
}

var parsedSchema = sync.OnceValue(func() *sqlschema.Schema {
	var texts []string
	for _, m := range allMigrations() {
		texts = append(texts, m.install)
	}
	return sqlschema.Parse("migrations", texts)
})

var baselineSQL = sync.OnceValue(func() string {
	schema := parsedSchema()
	var tables []string
	for _, table := range schema.Tables()[1:] {
		tables = append(tables, "$n${"+table.Name+"}$n$")
	}
	objects := wrapLiteral(slices.Concat(tableNames(), viewNames(), functionNames()))
	return strings.NewReplacer(
		"@TABLE_NAMES", sqlschema.JoinInLines(tables, 4),
		"@TABLES", schema.Expand(readSQL("baseline/tables")),
		"@TYPES", schema.Expand(readSQL("baseline/types")),
		"@FUNCTIONS", joinFunctions(),
		"@REVOKE_FROM_WEB_ROLES", strings.TrimSpace(revokeFromWebRoles(objects)),
		"@GRANT_FUNCTIONS", strings.TrimSpace(grantFunctions(objects, nil)),
		// Rheo's views disappear with their tables, so an existing view of the same name must be the user's.
		"CREATE OR REPLACE VIEW", "CREATE VIEW",
	).Replace(schema.Expand(readSQL("baseline/install")))
})

// joinFunctions returns all files in sql/functions. Procedures come first, because the other files call them. Files
// that build their function in a DO block come last, because they look up other functions.
func joinFunctions() string {
	var procedures, plain, generated []string
	for _, file := range listFunctionFiles() {
		sql := readSQL(file)
		switch {
		case strings.Contains(sql, "CREATE OR REPLACE PROCEDURE"):
			procedures = append(procedures, sql)
		case strings.Contains(sql, "\nDO $"):
			generated = append(generated, sql)
		default:
			plain = append(plain, sql)
		}
	}
	return strings.Join(slices.Concat(procedures, plain, generated), "\n\n")
}

// wrapLiteral adds line breaks to words that will form one SQL string. PostgreSQL concatenates string literals that are
// separated by a newline.
func wrapLiteral(words []string) (lines []string) {
	for line := range slices.Chunk(words, 7) {
		lines = append(lines, "'\n                '"+strings.Join(line, " "))
	}
	return lines
}
