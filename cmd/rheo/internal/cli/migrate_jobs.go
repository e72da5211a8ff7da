package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/rheo-go/rheo/jobs"
)

// A job table is not part of its store's schema, because the program chooses its name and two stores can share it. It
// therefore has a migration and a script of its own.

// migratedTable is a job table in the --json output of migrate.
type migratedTable struct {
	Table       string   `json:"table"`
	WasUpgraded bool     `json:"upgraded"`
	Advice      []string `json:"advice,omitempty"`
}

// migrateJobTables upgrades the job tables that it finds and those in names, and reports what it has done.
func (a *app) migrateJobTables(ctx context.Context, c *connection, names []string) ([]migratedTable, error) {
	migrated, err := jobs.NewAdmin(c.Client).Migrate(ctx, names...)
	var tables []migratedTable
	for _, m := range migrated {
		tables = append(tables, migratedTable{m.Table, m.WasUpgraded, m.Advice})
		if m.WasUpgraded {
			a.printNote("upgraded the job table %s", m.Table)
		} else if len(names) > 0 {
			a.printNote("the job table %s is up to date", m.Table)
		}
		for _, sentence := range m.Advice {
			// An indented line is never wrapped, so the statement stays as it is.
			a.printNote("advice: %s", strings.Replace(sentence, " run: ", " run:\n  ", 1))
		}
	}
	if err != nil {
		return nil, fmt.Errorf("the store's own tables are ready, but its job tables are not: %s", a.describeError(err))
	}
	return tables, nil
}

const defaultJobTable = "rheo_jobs"

// formatJobScripts returns a script for each table. A baseline gets plain definitions, which sqlc can read.
func (a *app) formatJobScripts(database string, names []string, isBaseline bool) (scripts []string, err error) {
	render := jobs.MigrationScript
	if isBaseline {
		render = jobs.Schema
	}
	for _, name := range names {
		script, err := render(database, &jobs.Options{Table: name})
		if err != nil {
			return nil, usagef("--job-table: %s", a.describeError(err))
		}
		script = strings.TrimSpace(script)
		if !isBaseline {
			script = limitLockWait(database, script)
		}
		scripts = append(scripts, "-- The job table "+name+"\n"+script)
	}
	return scripts, nil
}

func (a *app) printJobTables(kind storeKind, r request, names []string) error {
	scripts, err := a.formatJobScripts(kind.jobDatabase, names, false)
	if err != nil {
		return err
	}
	return a.printScript(r, joinForGoose(gooseHeader, scripts))
}

// limitLockWait gives a script the lock timeout that the store's own printed migrations have.
func limitLockWait(database, script string) string {
	switch database {
	case "postgres":
		return fmt.Sprintf(upgradeStatement, "", script)
	case "mysql":
		return mysqlLimitLockWait + script + "\n" + strings.TrimSuffix(mysqlResetLockWait, "\n")
	}
	return script
}
