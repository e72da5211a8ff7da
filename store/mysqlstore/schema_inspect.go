package mysqlstore

import (
	"context"
	"database/sql"
	"maps"
	"slices"
	"strings"

	"github.com/rheo-go/rheo/store"
)

// MySQL can't rename a database, so people move the tables with RENAME TABLE or load a dump into another database.
// Views can't be moved that way, and their definitions name the database, so a view can end up missing or showing
// another store's events.

// Inspect compares the database with the schema that Rheo created, and returns each difference along with its
// remedy. Inspect is read-only; [Store.EnsureSchema] repairs what it safely can and logs the rest. If migrations are
// missing, Inspect returns [rheo.ErrRefused].
func (s *Store) Inspect(ctx context.Context) ([]store.Defect, error) {
	if err := s.Ping(ctx); err != nil {
		return nil, err
	}
	views, err := s.mysql.findBadViews(ctx)
	if err != nil {
		return nil, err
	}
	defects := listVersionDefects(s.mysql.server.Load().version, s.mysql.options.Prefix)
	for _, view := range views {
		defects = append(defects, describeBadView(view))
	}
	return defects, nil
}

func listVersionDefects(version, prefix string) []store.Defect {
	if !isOlder(version, 8, 0, 28) {
		return nil
	}
	return []store.Defect{{
		Severity: store.SeverityWarning,
		Text:     "Querying the view " + prefix + "lag may crash MySQL " + version + ".",
		Remedy:   "Upgrade to 8.0.28 or later. Until then, use rheo lag or the metrics, which do not read the view.",
	}}
}

func describeBadView(view string) store.Defect {
	return store.Defect{
		Severity: store.SeverityWarning,
		Text:     "The view " + view + " is missing, or reads the tables of another store.",
		Remedy:   "The repair needs a user that may create views, and EnsureSchema or rheo migrate.",
	}
}

// listViews maps each view's name to the latest migration statement that defines it.
func (m *mysqlStore) listViews() map[string]string {
	statements := make(map[string]string)
	for _, script := range Migrations(&m.options) {
		for _, statement := range splitScript(script) {
			if strings.Contains(statement, "INVOKER VIEW `") {
				statements[quotedName.FindStringSubmatch(statement)[1]] = statement
			}
		}
	}
	return statements
}

// findBadViews returns the views that are missing or read another store's tables. It skips views that the database user
// isn't allowed to see.
func (m *mysqlStore) findBadViews(ctx context.Context) (bad []string, err error) {
	type view struct{ name, definition, database string }
	scan := func(rows *sql.Rows, v *view) error { return rows.Scan(&v.name, &v.definition, &v.database) }
	visible, err := queryRows(ctx, m.pool, scan, "view-definitions")
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(m.listViews())) {
		if i := slices.IndexFunc(visible, func(v view) bool { return v.name == name }); i >= 0 {
			ownTable := "`" + strings.ReplaceAll(visible[i].database, "`", "``") + "`.`" + m.options.Prefix + "streams`"
			if definition := visible[i].definition; definition != "" && !strings.Contains(strings.ToLower(definition), strings.ToLower(ownTable)) {
				bad = append(bad, name)
			}
			continue
		}
		_, err := queryRows(ctx, m.pool, scanNumber, "open-view", newClause("`"+name+"`"))
		switch {
		case errorCode(err) == codeNoTable:
			bad = append(bad, name)
		case err != nil && errorCode(err) != codeTableDenied:
			return nil, err
		}
	}
	return bad, nil
}

func (m *mysqlStore) repairViews(ctx context.Context) error {
	found, err := m.findBadViews(ctx)
	if err != nil || len(found) == 0 {
		return err
	}
	// Ignore errors from the server, because the database user may lack the privilege to create views.
	if err := m.changeSchema(ctx, m.planViewRepairs); err != nil && errorCode(err) == 0 {
		return err
	}
	left, err := m.findBadViews(ctx)
	if err != nil {
		return err
	}
	for _, view := range found {
		defect := describeBadView(view)
		if slices.Contains(left, view) {
			m.logger().WarnContext(ctx, defect.String())
		} else {
			m.logger().WarnContext(ctx, "repaired the schema", "reason", defect.Text)
		}
	}
	return nil
}

// planViewRepairs is a [schemaPlan]. It checks the version again, because it would restore outdated view definitions if
// a newer program has migrated in the meantime.
func (m *mysqlStore) planViewRepairs(ctx context.Context) (scripts []string, err error) {
	if _, err := m.findMissingMigrations(ctx); err != nil {
		return nil, err
	}
	bad, err := m.findBadViews(ctx)
	statements := m.listViews()
	for _, view := range bad {
		scripts = append(scripts, statements[view])
	}
	return scripts, err
}
