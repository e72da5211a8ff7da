package pgstore

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// The schema checks get their lists of tables and views by parsing the migrations, so that there is no second list to
// keep up to date. The same patterns decide which locks and privileges a migration gets, so changing them can alter a
// released migration.

var createView = regexp.MustCompile(`(?ms)^CREATE (?:OR REPLACE )?VIEW \{(\w+)\} (AS\b.*?);$`)

// changeObject matches the start of a statement that creates or drops an object with privileges.
var changeObject = regexp.MustCompile(
	`(?m)^ *(CREATE|DROP) (?:OR REPLACE )?(?:UNLOGGED )?(?:TABLE|VIEW|SEQUENCE|FUNCTION|PROCEDURE) (?:IF (?:NOT )?EXISTS )?\{(\w+)\}`)

// listCreated returns the objects that a migration creates, excluding those that it only replaces. known has the
// objects of the earlier migrations, and is updated in place.
func listCreated(migration string, known map[string]bool) (created []string) {
	if len(known) == 0 {
		created = append(created, "migrations")
	}
	for _, match := range changeObject.FindAllStringSubmatch(migration, -1) {
		isCreate := match[1] == "CREATE"
		name := match[2]
		if isCreate && !known[name] {
			created = append(created, name)
		}
		known[name] = isCreate
	}
	return created
}

// revokeFromWebRoles returns a statement to append to a migration, so that the roles of HTTP APIs such as PostgREST
// don't get access to its new objects by accident. Older objects are left alone, because an application may rely on
// their privileges; [Store.Inspect] reports those instead.
func revokeFromWebRoles(created []string) string {
	if len(created) == 0 {
		return ""
	}
	return "\n\n" + strings.Replace(readSQL("revoke_web_roles"), "CREATED", strings.Join(created, " "), 1)
}

// grantFunctions returns a statement to append to a migration, which lets the roles that already use Rheo call its
// functions.
func grantFunctions(older, created []string) string {
	fill := strings.NewReplacer("OLDER", strings.Join(older, " "), "CREATED", strings.Join(created, " "))
	return "\n\n" + fill.Replace(readSQL("schema_grant"))
}

func findInMigrations(pattern *regexp.Regexp) (matches [][]string) {
	for _, m := range allMigrations() {
		matches = append(matches, pattern.FindAllStringSubmatch(readSQL("migrations/"+m.name), -1)...)
	}
	return matches
}

// tableNames returns the names of the tables, without the prefix.
var tableNames = sync.OnceValue(func() []string {
	var tables []string
	for _, table := range parsedSchema().Tables() {
		tables = append(tables, table.Name)
	}
	return tables
})

// viewStatements maps each view's name to the statement with its current definition.
var viewStatements = sync.OnceValue(func() map[string]string {
	statements := make(map[string]string)
	for _, match := range findInMigrations(createView) {
		statements[match[1]] = "CREATE OR REPLACE VIEW {" + match[1] + "} " + match[2]
	}
	return statements
})

func viewNames() []string { return slices.Sorted(maps.Keys(viewStatements())) }

var functionNames = sync.OnceValue(func() (all []string) {
	for _, f := range (names{}).allFunctions() {
		all = append(all, f.name)
	}
	return all
})

func (n names) addPrefix(objects []string) (prefixed []string) {
	for _, name := range objects {
		prefixed = append(prefixed, n.prefix+name)
	}
	return prefixed
}
