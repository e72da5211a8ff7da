package pgstore

import (
	"io/fs"
	"path"
	"strings"
)

// Migrations never change, so they contain several old versions of a function. The current version is in sql/functions,
// where append.sql defines rheo_append, for example. To change a function, edit its file and copy the statements into a
// new migration. TestMigrationsLeadToFunctions fails until the two agree.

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
