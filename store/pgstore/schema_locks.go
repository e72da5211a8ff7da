package pgstore

import (
	"regexp"
	"slices"
	"strings"
)

// A migration locks tables that consumers are locking in every possible order. If it holds rheo_groups and waits for
// rheo_ledgers, a busy fleet always has a fetch that holds rheo_ledgers and waits for rheo_groups. This file therefore
// rearranges a migration's statements according to three rules:
//
//   - Adding a column needs a lock that blocks even readers, so each new column gets its own transaction with no second
//     lock of that kind. A new primary key needs the same lock, so put it in a separate migration.
//     A migration that needs such locks on several tables at once lists them in LOCK TABLE statements, one per line.
//   - The groups are paused meanwhile, or even one such lock would never be granted: a settlement locks a row and
//     queues behind the migration for rheo_groups, while a fetch that has read rheo_groups waits for that row.
//   - Each transaction takes all its locks up front, with sql/schema_lock.sql.
//
// TestUpgradeTakesItsLocksFirst fails if a migration needs a lock that the patterns below don't detect.

var (
	addColumn     = regexp.MustCompile(`(?m)^(?:--.*\n)*ALTER TABLE \{(\w+)\} ADD COLUMN (\w+) .*;$`)
	blockReaders  = regexp.MustCompile(`(?m)^(?:ALTER|LOCK) TABLE \{(\w+)\}(?: DROP CONSTRAINT |;)`)
	attachToTable = regexp.MustCompile(`(?m)^ *CREATE [A-Z ]*(?:TRIGGER|INDEX) .*? ON \{(\w+)\}`)
)

// splitIntoTransactions returns the SQL for each of a migration's transactions. All but the last are idempotent. The
// older argument lists the objects that exist before the migration.
func splitIntoTransactions(text string, older []string) (transactions []string) {
	columns := addColumn.FindAllStringSubmatch(text, -1)
	if len(columns) == 0 && !blockReaders.MatchString(text) {
		return []string{prependLocks(text, older)}
	}
	altered := slices.Concat(findObjects(addColumn, text, older), findObjects(blockReaders, text, older))
	tables := slices.Concat(altered, findObjects(attachToTable, text, older))
	fill := strings.NewReplacer("ALTERED", joinLiterals(altered), "TABLES", joinLiterals(tables))
	transactions = append(transactions, formatLocks(tables, nil)+fill.Replace(readSQL("schema_pause")))
	for _, match := range columns {
		table := "{" + match[1] + "}"
		lock := formatLocks([]string{table}, []string{"LOCK TABLE " + table})
		fill := strings.NewReplacer("TABLE", table, "COLUMN", match[2], "STATEMENTS", lock+match[0])
		transactions = append(transactions, fill.Replace(readSQL("schema_add_column")))
	}
	rest := readSQL("schema_resume") + "\n\n" + addColumn.ReplaceAllString(text, "")
	return append(transactions, prependLocks(rest, older))
}

// prependLocks prefixes text with statements that lock the existing tables and views that it changes.
func prependLocks(text string, older []string) string {
	var commands []string
	for _, view := range findObjects(createView, text, older) {
		// This no-op locks only the view, whereas LOCK would also lock its tables.
		commands = append(commands, "ALTER VIEW "+view+" RESET (check_option)")
	}
	tables := findObjects(blockReaders, text, older)
	for _, table := range tables {
		commands = append(commands, "LOCK TABLE "+table)
	}
	for _, table := range findObjects(attachToTable, text, older) {
		if slices.Contains(tables, table) {
			continue
		}
		tables = append(tables, table)
		// A weaker mode would let a transaction lock a row and then queue behind us, while a writer waits for that row.
		commands = append(commands, "LOCK TABLE "+table+" IN EXCLUSIVE MODE")
	}
	if len(commands) == 0 {
		return text
	}
	return formatLocks(tables, commands) + text
}

// findObjects returns a placeholder for each object in older that the pattern matches in text.
func findObjects(pattern *regexp.Regexp, text string, older []string) (found []string) {
	for _, match := range pattern.FindAllStringSubmatch(text, -1) {
		object := "{" + match[1] + "}"
		if slices.Contains(older, match[1]) && !slices.Contains(found, object) {
			found = append(found, object)
		}
	}
	return found
}

// formatLocks returns a statement that makes autovacuum yield the tables, and then runs the locking commands.
func formatLocks(tables, commands []string) string {
	fill := strings.NewReplacer("TABLES", joinLiterals(tables), "COMMANDS", joinLiterals(commands))
	return fill.Replace(readSQL("schema_lock")) + "\n\n"
}

func joinLiterals(texts []string) string {
	literals := make([]string, len(texts))
	for i, text := range texts {
		literals[i] = "$n$" + text + "$n$"
	}
	return strings.Join(literals, ", ")
}
