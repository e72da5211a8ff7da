package cli

import (
	"fmt"
	"regexp"
	"strings"
)

// By default, psql commits each statement separately and continues after errors. The lock timeout would then either not
// apply or leave a migration half applied, so we wrap each of a migration's transactions in a single DO statement.
//
// Each statement first checks the schema version. That stops it from running after an earlier migration has failed, and
// makes the script safe to rerun on a database that already has some or all of the migrations.

// commitLine is the marker that pgstore puts between a migration's transactions.
const commitLine = "\n\n-- Commit here.\n\n"

// versionRecord matches the INSERT that ends a migration. The payload index has no such statement.
var versionRecord = regexp.MustCompile(`(?m)^INSERT INTO (.+) \(version\) VALUES \((\d+)\);$`)

const upgradeStatement = `-- This is one statement, so it changes nothing if it does not get a lock in time.
DO $upgrade$ BEGIN
%sSET LOCAL lock_timeout = '250ms';
EXECUTE $migrations$

%s

$migrations$; END $upgrade$;`

// versionCheck is a format string whose arguments are the versions table and the migration's version.
const versionCheck = `IF EXISTS (SELECT FROM %[1]s WHERE version = %[2]s) THEN
    RETURN;
END IF;
IF NOT EXISTS (SELECT FROM %[1]s WHERE version = %[2]s - 1) THEN
    RAISE 'the migrations before %[2]s are missing; apply them first';
END IF;
`

// firstVersionCheck replaces versionCheck for the first migration, when the versions table may not exist yet.
const firstVersionCheck = `IF to_regclass($n$%[1]s$n$) IS NOT NULL THEN
    IF EXISTS (SELECT FROM %[1]s) THEN
        RETURN;
    END IF;
END IF;
`

// formatUpgrade returns one DO statement per transaction of a migration. The first is preceded by the migration's
// title.
func formatUpgrade(migration string) (statements []string) {
	title, sql, _ := strings.Cut(migration, "\n")
	if strings.HasSuffix(title, "_baseline") { // already a single statement that checks the version
		return []string{migration}
	}
	check := ""
	record := versionRecord.FindStringSubmatch(sql)
	if record != nil {
		check = fmt.Sprintf(versionCheck, record[1], record[2])
		if record[2] == "1" {
			check = fmt.Sprintf(firstVersionCheck, record[1])
		}
	}
	for transaction := range strings.SplitSeq(sql, commitLine) {
		statements = append(statements, fmt.Sprintf(upgradeStatement, check, transaction))
	}
	statements[0] = title + "\n" + statements[0]
	return statements
}
