package jobs

import (
	"context"
	"embed"
	"fmt"
	"regexp"
	"strings"

	"github.com/rheo-go/rheo/internal/dberr"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/storeparts"
)

//go:embed sql/table_*.sql
var tableFiles embed.FS

// Schema returns the SQL script that creates the table, for your migration tool. The database is "postgres", "mysql"
// (also for MariaDB) or "sqlite". Pass the same options as to [New].
//
// On MySQL, the script also creates a small table for unique jobs, whose name ends with "_keys". Your service needs the
// SELECT, INSERT, UPDATE and DELETE privileges on both.
func Schema(database string, options *Options) (string, error) {
	names, err := parseName(dialect(database), options.tableName())
	if err != nil {
		return "", fmt.Errorf("rheo: print the job table's schema: %w", err)
	}
	return renderSchema(dialect(database), names), nil
}

func renderSchema(d dialect, names *strings.Replacer) string {
	script, _ := tableFiles.ReadFile("sql/table_" + string(d) + ".sql") // parseName has checked the dialect
	return names.Replace(string(script))
}

// tableName leaves room for the suffixes of the indexes, because PostgreSQL cuts names to 63 bytes.
var tableName = regexp.MustCompile(`^(?:([\w-]{1,63})\.)?(\w{1,48})$`)

// parseName returns the replacements for the placeholders in the sql directory.
func parseName(d dialect, name string) (*strings.Replacer, error) {
	if d != postgres && d != mysql && d != sqlite {
		return nil, errkind.Invalidf("database", `is %q, must be "postgres", "mysql" or "sqlite"`, string(d))
	}
	parts := tableName.FindStringSubmatch(name)
	if len(parts) < 3 || d == sqlite && parts[1] != "" {
		return nil, errkind.Invalidf("the table's name", "is %q, must be at most 48 letters, digits and underscores, "+
			"which may follow a schema and a dot except on SQLite", name)
	}
	quote := `"`
	hint := ""
	if d == mysql {
		quote = "`"
		hint = " FORCE INDEX (PRIMARY)"
	}
	prefix := quote
	if parts[1] != "" {
		prefix = quote + parts[1] + quote + "." + quote
	}
	table := prefix + parts[2] + quote
	return strings.NewReplacer(
		"{table}", table, "{by_id}", table+hint, "{keys}", prefix+parts[2]+"_keys"+quote, "{name}", parts[2],
		"{columns}", columns, "{finished}", "'succeeded', 'failed', 'cancelled'",
	), nil
}

// ensureTable looks before it creates anything, because even CREATE IF NOT EXISTS needs privileges and takes locks.
func (db *database) ensureTable(ctx context.Context) error {
	probe := func() error {
		return db.direct().query(ctx, "probe", nil, func(storeparts.Row) error { return nil })
	}
	err := probe()
	if err == nil || ctx.Err() != nil || dberr.IsDisconnected(err) {
		return err
	}
	createErr := db.createTable(ctx)
	err = probe() // on PostgreSQL, creating fails if another process has just done it
	if err == nil || dberr.IsDisconnected(err) {
		return err
	}
	if createErr != nil {
		err = fmt.Errorf("%w; creating it: %w", err, createErr)
	}
	return fmt.Errorf("cannot use the table %s: %w; if it is missing, create it with the SQL from jobs.Schema and grant access to it; "+
		"if it has other columns, choose another Options.Table, and see the changelog if it comes from a copy of jobs.go", db.name, err)
}

// createTable never leaves a table without its indexes. PostgreSQL runs a script as one transaction, the writer does
// the same on SQLite, and on MySQL the indexes are part of their table.
func (db *database) createTable(ctx context.Context) error {
	script := strings.TrimSpace(comment.ReplaceAllString(renderSchema(db.dialect, db.names), ""))
	statements := []string{script}
	if db.dialect != postgres {
		statements = strings.Split(strings.TrimSuffix(script, ";"), ";")
	}
	return db.write(ctx, func(ctx context.Context, s session) error {
		for _, statement := range statements {
			if _, err := s.querier.Exec(ctx, statement, nil); err != nil {
				return err
			}
		}
		return nil
	})
}
