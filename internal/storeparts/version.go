package storeparts

import (
	"fmt"
	"strings"

	"github.com/rheo-go/rheo"
)

// CheckSchemaVersion returns [rheo.ErrRefused] if the database's schema is newer than the version that this program
// knows, because the program could misread it.
//
// In a SQL store, each migration inserts its number into a table, and the version is the highest of those, or 0. Some
// migrations also insert the negative of their number, which doesn't count.
func CheckSchemaVersion(found, known int) error {
	if found <= known {
		return nil
	}
	return NewerVersionError(fmt.Errorf("the schema has version %d and is newer than this program, which knows version %d", found, known))
}

// LostVersionsError returns the error for a database that has Rheo's tables but no version in its migrations table.
func LostVersionsError(table string, known int) error {
	rows := make([]string, known)
	for i := range rows {
		rows[i] = fmt.Sprintf("(%d)", i+1)
	}
	return fmt.Errorf("%w: the database has the tables of Rheo, but %[2]s has no version, as after a dump without data; copy its rows "+
		"from the original. If the tables are from this version of Rheo, you can also run: INSERT INTO %[2]s (version) VALUES %[3]s",
		rheo.ErrRefused, table, strings.Join(rows, ", "))
}

// NewerVersionError returns the error for intact data that only a newer version of Rheo can use. The cause says which
// data.
func NewerVersionError(cause error) error {
	return fmt.Errorf("%w: a newer version wrote this: %w; upgrade Rheo and update the program", rheo.ErrRefused, cause)
}
