package mysqlstore

import (
	"context"
	"database/sql"
	"slices"

	"github.com/rheo-go/rheo/internal/sqlschema"
)

// leaseTable is the only table that may be missing, because it has no lasting data and is created on demand.
const leaseTable = "schema_lease"

func listRequiredTables() []sqlschema.Table {
	return slices.DeleteFunc(parsedSchema().Tables(), func(t sqlschema.Table) bool { return t.Name == leaseTable })
}

// quoteRequiredTables returns a list of string literals. A valid prefix needs no escaping.
func quoteRequiredTables(prefix string) string {
	var names []string
	for _, table := range listRequiredTables() {
		names = append(names, "'"+prefix+table.Name+"'")
	}
	return sqlschema.JoinInLines(names, 6)
}

// checkTables refuses a database that has lost some of its tables. Read the version first, so that a concurrent
// migration can only add tables.
func (m *mysqlStore) checkTables(ctx context.Context, version int) error {
	prefix := m.options.Prefix
	scan := func(rows *sql.Rows, name *string) error { return rows.Scan(name) }
	present, err := queryRows(ctx, m.pool, scan, "find-tables", newClause(quoteRequiredTables(prefix)))
	if err != nil {
		return err
	}
	// The first migration may be running, or may have been interrupted. It starts with this table.
	if version == 0 && slices.Contains(present, prefix+"migrations") {
		return nil
	}
	missing := parsedSchema().FindMissing(prefix, version, present)
	missing = slices.DeleteFunc(missing, func(name string) bool { return name == prefix+leaseTable })
	if len(missing) == 0 {
		return nil
	}
	// The catalog also omits tables on which the database user has no privileges.
	_, err = queryRows(ctx, m.pool, scanNumber, "open-view", newClause("`"+missing[0]+"`"))
	switch errorCode(err) {
	case codeNoTable:
		return sqlschema.RefuseMissing(missing)
	case codeTableDenied:
		return nil
	}
	return err
}
