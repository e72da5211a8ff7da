package cli

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// SQLite has no conditional statements, so a script can't skip an ALTER TABLE that was already applied. For a first
// installation we therefore print the final schema instead of the migrations, with IF NOT EXISTS on every statement. A
// database at an older version needs the real migrations, so the script refuses to run on it.

// sqliteVersionCheck is a format string whose arguments are the versions table and the latest version.
const sqliteVersionCheck = `CREATE TEMP TABLE rheo_version_check (
  is_current CONSTRAINT "the schema is older; use rheo migrate --print --after VERSION" CHECK (is_current)
);
INSERT INTO rheo_version_check SELECT coalesce(max(version), %[2]d) >= %[2]d FROM %[1]s;
DROP TABLE rheo_version_check;`

var sqliteCreate = regexp.MustCompile(`^CREATE (?:UNIQUE )?\w+ `)

// squashSQLite applies the migrations to an in-memory database, and returns a script that creates the resulting schema.
func squashSQLite(ctx context.Context, migrations string) (script string, err error) {
	db, err := sql.Open("sqlite", ":memory:")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	db.SetMaxOpenConns(1) // each connection would get its own database
	if _, err := db.ExecContext(ctx, migrations); err != nil {
		return "", err
	}
	var all, table, versions string
	var latest int
	err = db.QueryRowContext(ctx, `SELECT group_concat(sql, char(0) ORDER BY rowid), (SELECT '"' || name || '"' FROM sqlite_master ORDER BY rowid)
		FROM sqlite_master`).Scan(&all, &table) // the versions table is created first
	if err != nil {
		return "", err
	}
	err = db.QueryRowContext(ctx, "SELECT max(version), group_concat('(' || version || ')', ', ') FROM "+table).Scan(&latest, &versions)
	if err != nil {
		return "", err
	}
	var statements []string
	for create := range strings.SplitSeq(all, "\x00") {
		statements = append(statements, sqliteCreate.ReplaceAllString(create, "${0}IF NOT EXISTS ")+";")
		if len(statements) == 1 {
			statements = append(statements, fmt.Sprintf(sqliteVersionCheck, table, latest))
		}
	}
	record := fmt.Sprintf("INSERT INTO %[1]s (version) SELECT * FROM (VALUES %[2]s)\nWHERE NOT EXISTS (SELECT 1 FROM %[1]s);", table, versions)
	return fmt.Sprintf("-- +goose Up\n\n-- The schema of version %d.\n%s\n\n%s", latest, strings.Join(statements, "\n\n"), record), nil
}
