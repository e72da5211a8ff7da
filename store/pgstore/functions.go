package pgstore

import (
	"io/fs"
	"path"
	"strings"
)

// Migrations never change, so they contain several old versions of a function. The current version is in sql/functions,
// where append.sql defines rheo_append, for example. To change a function, edit its file and copy the statements into a
// new migration. TestMigrationsLeadToFunctions fails until the two agree.

// retiredFunctions are no longer called and have no file. They stay in the database for processes built from 8ec93c85,
// which would report them as missing and may be running them during a migration.
var retiredFunctions = []string{
	"await_other_fetches", "choose_queued", "count_gone", "count_left", "end_expired", "expired_leases", "fetch_partition",
	"lease_next", "lease_queued", "new_fetch_state", "queue_front", "read_new", "refresh_queues", "take_new",
}

type function struct {
	name string // without the prefix
	// sql replaces the function in a fully migrated schema, keeping its owner and privileges. If the prefix names no
	// schema, the tables' schema must come first in search_path.
	sql string
}

func (n names) allFunctions() []function {
	var all []function
	for _, file := range listFunctionFiles() {
		all = append(all, function{name: path.Base(file), sql: n.fillNames(readSQL(file))})
	}
	return all
}

// listFunctionFiles returns the files in sql/functions, named as readSQL expects.
func listFunctionFiles() (all []string) {
	for _, pattern := range []string{"sql/functions/*.sql", "sql/functions/*/*.sql"} {
		files, _ := fs.Glob(sqlFiles, pattern) // fails only for a bad pattern
		for _, file := range files {
			all = append(all, strings.TrimSuffix(strings.TrimPrefix(file, "sql/"), ".sql"))
		}
	}
	return all
}
