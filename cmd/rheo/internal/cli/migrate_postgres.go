package cli

import (
	"fmt"
	"regexp"
	"strings"
)

// By default psql commits each statement by itself, and goes on after an error. Then the limit for locks would not apply, or would leave
// half a migration. So each transaction of a migration becomes one statement.
//
// Each statement looks at the version first. So it cannot overtake a failed statement, and you can run the script
// again, also in a database that has some or all of the migrations.

// commitLine is the comment with which package pgstore separates the transactions of a migration.
const commitLine = "\n\n-- Commit here.\n\n"

// versionRecord matches the last statement of a migration. The payload index has none.
var versionRecord = regexp.MustCompile(`(?m)^INSERT INTO (.+) \(version\) VALUES \((\d+)\);$`)

const upgradeStatement = `-- This is one statement, so it changes nothing if it does not get a lock in time.
DO $upgrade$ BEGIN
%sSET LOCAL lock_timeout = '250ms';
EXECUTE $migrations$

%s

$migrations$; END $upgrade$;`

// versionCheck takes the table of versions, and the version of a migration.
const versionCheck = `IF EXISTS (SELECT FROM %[1]s WHERE version = %[2]s) THEN
    RETURN;
END IF;
IF NOT EXISTS (SELECT FROM %[1]s WHERE version = %[2]s - 1) THEN
    RAISE 'the migrations before %[2]s are missing; apply them first';
END IF;
`

// firstVersionCheck takes the table of versions, which may not exist yet.
const firstVersionCheck = `IF to_regclass($n$%[1]s$n$) IS NOT NULL THEN
    IF EXISTS (SELECT FROM %[1]s) THEN
        RETURN;
    END IF;
END IF;
`

// formatUpgrade returns a statement for each transaction of a migration. The first keeps the migration's title.
func formatUpgrade(migration string) (statements []string) {
	title, sql, _ := strings.Cut(migration, "\n")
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
