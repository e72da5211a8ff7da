package pgstore

import (
	"io/fs"
	"path"
	"strings"
)

// A migration never changes, so the migrations hold several old texts of a function. The folder sql/functions has the present one: for
// example, sql/functions/append.sql is rheo_append. To change a function, edit its file, and copy the statements into a new migration.
// TestMigrationsLeadToFunctions fails until both agree.

// retiredFunctions have no caller and no file. They stay in the database for processes of 8ec93c85, which would report
// them as missing, and whose calls may be inside them during a migration.
var retiredFunctions = []string{
	"await_other_fetches", "choose_queued", "count_gone", "count_left", "end_expired", "expired_leases", "fetch_partition",
	"lease_next", "lease_queued", "new_fetch_state", "queue_front", "read_new", "refresh_queues", "take_new",
}

// function is a function or procedure in the database.
type function struct {
	name string // without the prefix
	// sql replaces the function in a schema that has all migrations. The function keeps its owner and its privileges. If the prefix names no
	// schema, the schema of the tables must be the first of search_path.
	sql string
}

// allFunctions returns the present text of each function.
func (n names) allFunctions() []function {
	var all []function
	for _, pattern := range []string{"sql/functions/*.sql", "sql/functions/*/*.sql"} {
		files, _ := fs.Glob(sqlFiles, pattern) // it fails only for a bad pattern
		for _, file := range files {
			file = strings.TrimSuffix(strings.TrimPrefix(file, "sql/"), ".sql")
			all = append(all, function{name: path.Base(file), sql: n.fillNames(readSQL(file))})
		}
	}
	return all
}
