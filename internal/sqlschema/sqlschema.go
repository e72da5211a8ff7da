// Package sqlschema reads the migrations of the SQL stores, so that a store needs no second copy of their statements
// to assemble its baseline or to know which tables must exist. All SQL still contains its {name} placeholders.
package sqlschema

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/rheo-go/rheo"
)

// Schema describes what a store's migrations create.
type Schema struct {
	versionTable string
	latest       int
	tables       []Table
	statements   map[string]string // the latest CREATE statement of each object, by keys such as "VIEW lag"
	versionRows  []string          // such as "(5)" and "(-5)"
}

// Table is a table and the version of the migration that creates it.
type Table struct {
	Name    string // without the prefix
	Version int
}

var (
	createLine = regexp.MustCompile(`^CREATE [A-Z ]*?(TABLE|INDEX|VIEW|TRIGGER|TYPE|FUNCTION) (?:IF NOT EXISTS )?\{=?(\w+)\}`)
	dropTable  = regexp.MustCompile(`^DROP TABLE (?:IF EXISTS )?\{(\w+)\}`)
	versionRow = regexp.MustCompile(`\(-?\d+\)`)
	copyLine   = regexp.MustCompile(`(?m)^@COPY .*$`)
)

// Parse reads migrations, which start at version 1 and record themselves in versionTable.
func Parse(versionTable string, migrations []string) *Schema {
	s := &Schema{
		versionTable: versionTable,
		latest:       len(migrations),
		tables:       []Table{{Name: versionTable, Version: 1}},
		statements:   make(map[string]string),
	}
	record := "INTO {" + versionTable + "} (version) VALUES"
	for i, rest := range migrations {
		for line := range strings.Lines(rest) {
			if strings.Contains(line, record) {
				s.versionRows = append(s.versionRows, versionRow.FindAllString(line, -1)...)
			}
			if match := createLine.FindStringSubmatch(line); match != nil {
				s.addObject(match[1], match[2], rest, i+1)
			}
			if match := dropTable.FindStringSubmatch(line); match != nil {
				s.tables = slices.DeleteFunc(s.tables, func(t Table) bool { return t.Name == match[1] })
			}
			rest = rest[len(line):]
		}
	}
	return s
}

// addObject records the CREATE statement at the start of sql.
func (s *Schema) addObject(kind, name, sql string, version int) {
	end := ";"
	if kind == "FUNCTION" {
		end = "$$;"
	}
	statement, _, _ := strings.Cut(sql, end+"\n")
	s.statements[kind+" "+name] = statement + end
	if kind == "TABLE" && name != s.versionTable {
		s.tables = append(s.tables, Table{Name: name, Version: version})
	}
}

// Tables returns all tables that no later migration drops, starting with the version table.
func (s *Schema) Tables() []Table { return slices.Clone(s.tables) }

// BaselineName returns the name under which a store yields its baseline, such as "0009_baseline".
func (s *Schema) BaselineName() string { return fmt.Sprintf("%04d_baseline", s.latest) }

// Statement returns the latest CREATE statement of an object such as "VIEW lag". It panics if there is none, because
// both the migrations and the names are compiled into the program.
func (s *Schema) Statement(object string) string {
	statement, ok := s.statements[object]
	if !ok {
		panic("no migration creates " + object)
	}
	return statement
}

// Expand fills in a baseline's template:
//
//	@COPY VIEW lag   the latest CREATE statement of that object
//	@LATEST          the latest version
//	@VERSION_ROWS    the rows that the migrations insert into the version table
func (s *Schema) Expand(template string) string {
	fill := strings.NewReplacer("@LATEST", strconv.Itoa(s.latest), "@VERSION_ROWS", JoinInLines(s.versionRows, 14))
	return copyLine.ReplaceAllStringFunc(fill.Replace(template), func(line string) string {
		return s.Statement(strings.TrimPrefix(line, "@COPY "))
	})
}

// JoinInLines formats a comma-separated list that continues on indented lines.
func JoinInLines(items []string, perLine int) string {
	var lines []string
	for line := range slices.Chunk(items, perLine) {
		lines = append(lines, strings.Join(line, ", "))
	}
	return strings.Join(lines, ",\n    ")
}

// FindMissing returns the tables that a database at the given version has lost. The names in present and in the result
// include the prefix. An empty database has lost nothing, and we can't tell which tables a newer version needs.
func (s *Schema) FindMissing(prefix string, version int, present []string) (missing []string) {
	isEmpty := version == 0
	for _, table := range s.tables {
		exists := slices.Contains(present, prefix+table.Name)
		if exists && table.Name != s.versionTable {
			isEmpty = false
		}
		if !exists && table.Version <= max(version, 1) {
			missing = append(missing, prefix+table.Name)
		}
	}
	if isEmpty || version > s.latest {
		return nil
	}
	return missing
}

// RefuseMissing returns the error for a database that has lost some tables, or nil if missing is empty.
func RefuseMissing(missing []string) error {
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("%w: some of Rheo's tables are missing: %s; Rheo does not recreate them, because empty tables would not match "+
		"the others; restore the store from a backup or, to start over without its events, drop Rheo's remaining tables and install again",
		rheo.ErrRefused, strings.Join(missing, ", "))
}
