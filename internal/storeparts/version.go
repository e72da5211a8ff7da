package storeparts

import (
	"fmt"
	"strings"

	"github.com/rheo-go/rheo"
)

// A program must refuse a schema that it would misread, but a purely additive migration does no harm. For example, if
// the migrations table has the rows 1, 2, 3 and -3, then Latest is 3 and Required is 2. A program that knows two
// migrations may continue, but a program that knows only the first is refused.

// SchemaVersion summarizes a database's migrations table.
//
// Each migration N inserts the row N. A purely additive migration, which older programs can safely ignore, also
// inserts the row -N. A store without such a table has a single format version instead, which increases only for
// changes that older programs cannot handle.
type SchemaVersion struct {
	// Latest is the last migration that was applied, or 0.
	Latest int
	// Required is the last migration that was not purely additive. A program must know it in order to use the database.
	Required int
}

// Check returns [rheo.ErrRefused] if the program is too old for the database, given the last migration that it knows.
func (v SchemaVersion) Check(known int) error {
	if v.Required <= known {
		return nil
	}
	return NewerVersionError(fmt.Errorf("the schema has version %d and is newer than this program, which knows version %d", v.Latest, known))
}

// LostVersionsError returns the error for a database that has Rheo's tables but an empty migrations table.
func LostVersionsError(table string, known int) error {
	rows := make([]string, known)
	for i := range rows {
		rows[i] = fmt.Sprintf("(%d)", i+1)
	}
	return fmt.Errorf("%w: the database has the tables of Rheo, but %[2]s is empty, as after a dump without data; copy its rows from the "+
		"original. If the tables are from this version of Rheo, you can also run: INSERT INTO %[2]s (version) VALUES %[3]s",
		rheo.ErrRefused, table, strings.Join(rows, ", "))
}

// NewerVersionError returns the error for intact data that only a newer version of Rheo can use. The cause says which
// data.
func NewerVersionError(cause error) error {
	return fmt.Errorf("%w: a newer version wrote this: %w; upgrade Rheo and update the program", rheo.ErrRefused, cause)
}
