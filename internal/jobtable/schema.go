package jobtable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
)

// scriptFiles lists the files of the sql directory that create a table, those that upgrade the first version, and those
// that do whichever is needed.
var scriptFiles = map[Dialect]struct{ create, upgrade, either []string }{
	Postgres: {
		create:  []string{"table_postgres", "upgrade_postgres"},
		upgrade: []string{"upgrade_postgres"},
		either:  []string{"table_postgres", "upgrade_postgres"},
	},
	MySQL: {
		create:  []string{"table_mysql"},
		upgrade: []string{"upgrade_mysql"},
		either:  []string{"table_mysql", "upgrade_if_old_mysql"},
	},
	SQLite: {
		create:  []string{"table_sqlite", "indexes_sqlite"},
		upgrade: []string{"upgrade_sqlite", "indexes_sqlite"},
		either:  []string{"first_table_sqlite", "upgrade_sqlite", "indexes_sqlite"},
	},
}

// CreateScript returns the SQL that creates a table, unless it exists.
func CreateScript(d Dialect, name string) (string, error) {
	return renderFor(d, name, scriptFiles[d].create)
}

// UpgradeScript returns the SQL that upgrades a table of the first version.
func UpgradeScript(d Dialect, name string) (string, error) {
	return renderFor(d, name, scriptFiles[d].upgrade)
}

// MigrationScript returns the SQL that creates a missing table, and upgrades one of the first version.
func MigrationScript(d Dialect, name string) (string, error) {
	upgrade, err := UpgradeScript(d, name)
	if err != nil {
		return "", err
	}
	script, err := renderFor(d, name, scriptFiles[d].either)
	schema, _ := splitName(name)
	escaped := strings.ReplaceAll(strings.TrimSuffix(upgrade, ";\n"), "'", "''")
	return strings.NewReplacer("{schema name}", schema, "{upgrade}", escaped).Replace(script), err
}

func renderFor(d Dialect, name string, parts []string) (string, error) {
	if err := checkName(d, name); err != nil {
		return "", err
	}
	schema, table := splitName(name)
	return render(newNames(Layout{Dialect: d}, schema, table), parts), nil
}

func render(names *strings.Replacer, parts []string) string {
	var script strings.Builder
	for _, part := range parts {
		script.WriteString(names.Replace(readFile(part + ".sql")))
	}
	return script.String()
}

// OpenNamed returns the table with a name that a user has chosen, without looking at it. Call Locate before you record it.
func OpenNamed(pool Pool, name string) (*Table, error) {
	if err := checkName(pool.Layout().Dialect, name); err != nil {
		return nil, err
	}
	schema, table := splitName(name)
	return openIn(pool, name, schema, table), nil
}

// Locate returns the table under the name by which every process finds it, whatever its search_path. If conn
// finds no such table, it returns t.
func (t *Table) Locate(ctx context.Context, conn Conn) (*Table, error) {
	schema, table := splitName(t.Name)
	var found []string
	var err error
	switch {
	case t.dialect == Postgres:
		short := Open(t.pool, table)
		found, err = t.lookUp(ctx, conn, "locate", t.names.Replace("{table}"), t.pool.Layout().Streams, short.names.Replace("{table}"))
	case schema != "":
		found, err = t.lookUp(ctx, conn, "locate", schema)
	}
	if err != nil || len(found) == 0 {
		return t, err
	}
	return Open(t.pool, joinName(found[0], table)), nil
}

func joinName(schema, table string) string {
	if schema == "" {
		return table
	}
	return schema + "." + table
}

func (t *Table) lookUp(ctx context.Context, conn Conn, name string, args ...any) (found []string, err error) {
	statement := t.newStatement(name, args...)
	statement.IsLookup = true
	err = t.run(ctx, conn, Reading, readInto(statement, &found, scanValue[string]))
	return found, err
}

func (t *Table) probe(ctx context.Context, name string) error {
	_, err := t.lookUp(ctx, t.pool, name)
	return err
}

// IsRecordedAs reports whether a stream's record means this table. If the recorded table is missing, only the names
// without the schema count, because Locate can't tell where a table will be created again.
func (t *Table) IsRecordedAs(ctx context.Context, recorded string) bool {
	_, name := splitName(t.Name)
	_, recordedName := splitName(recorded)
	return t.Name == recorded || name == recordedName && errors.Is(Open(t.pool, recorded).probe(ctx, "probe"), ErrMissing)
}

// Upgrade brings an existing table up to date, and reports whether it had to. It looks first, because even a statement
// with IF NOT EXISTS needs privileges and takes locks.
func (t *Table) Upgrade(ctx context.Context) (wasOld bool, err error) {
	err = t.probe(ctx, "probe")
	if !IsRefusal(err) || errors.Is(err, ErrMissing) || t.probe(ctx, "probe_old") != nil {
		return false, err
	}
	script := render(t.names, scriptFiles[t.dialect].upgrade)
	if t.dialect == SQLite { // where a waiting writer blocks no reader
		err = t.runScript(ctx, script)
	} else {
		err = t.pool.Alter(ctx, Alteration{Table: t.names.Replace("{table}"), Script: script, Probe: t.newStatement("probe").Text})
	}
	if probeErr := t.probe(ctx, "probe"); probeErr != nil { // otherwise another process may have done the work
		return false, fmt.Errorf("cannot upgrade the job table %s: %w; run rheo migrate --job-table %[1]s as a user that may alter it, "+
			"or add --print and apply the script", t.Name, cmp.Or(err, probeErr))
	}
	return true, nil
}

// Ensure creates the table or upgrades it. The table must have been located, and so is the result.
func (t *Table) Ensure(ctx context.Context) (*Table, error) {
	_, err := t.Upgrade(ctx)
	isMissing := errors.Is(err, ErrMissing) // another process may be creating it
	if !IsRefusal(err) || !isMissing && t.probe(ctx, "probe_old") == nil {
		return t, err
	}
	err = t.runScript(ctx, render(t.names, scriptFiles[t.dialect].create))
	if probeErr := t.probe(ctx, "probe"); probeErr != nil { // otherwise another process may have done the work
		return nil, fmt.Errorf("cannot use the table %s: %w; if it is missing, create it with the SQL from jobs.Schema "+
			"or from rheo migrate --print --job-table %[1]s, and grant access to it; "+
			"if it has other columns, choose another Options.Table, and see UPGRADING.md if it comes from a copy of jobs.go", t.Name, cmp.Or(err, probeErr))
	}
	return t.Locate(ctx, t.pool)
}

// runScript never leaves a table half done: PostgreSQL and SQLite run the script as one transaction, and on MySQL it has
// one statement per table.
func (t *Table) runScript(ctx context.Context, script string) error {
	var statements []Statement
	script = strings.TrimSpace(comment.ReplaceAllString(script, ""))
	for text := range strings.SplitSeq(strings.TrimSuffix(script, ";"), ";") {
		statements = append(statements, Statement{Text: strings.TrimSpace(text)})
	}
	return t.pool.RunTx(ctx, func(ctx context.Context, tx Tx) error {
		if t.dialect == Postgres {
			isDone, err := t.awaitTurn(ctx, tx)
			if isDone || err != nil {
				return err
			}
		}
		return tx.Run(ctx, Writing, statements...)
	})
}

// awaitTurn waits for other processes' scripts on PostgreSQL, and reports whether one has brought the table up to date.
// Running the script again would lock a table that is in use, and could deadlock with its users.
func (t *Table) awaitTurn(ctx context.Context, tx Tx) (isDone bool, err error) {
	if err := tx.Run(ctx, Writing, t.newStatement("lock_schema")); err != nil {
		return false, err
	}
	err = t.WithSavepoint(ctx, tx, func() error {
		_, err := readValues[int64](ctx, t, tx, "probe")
		return err
	})
	return err == nil, nil // after any other trouble, the script fails too
}
