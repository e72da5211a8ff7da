package sqlitestore

import (
	_ "embed" // the SQL files
	"regexp"
	"strings"
)

// Each statement in the queries directory follows a line such as "-- name: insert-events". This file loads the
// statements and adds the table prefix, so that {events} becomes "rheo_events".

//go:embed queries/groups.sql
var groupQueries string

//go:embed queries/limits.sql
var limitQueries string

//go:embed queries/log.sql
var logQueries string

//go:embed queries/retention.sql
var retentionQueries string

//go:embed queries/schedule.sql
var scheduleQueries string

//go:embed queries/schema.sql
var schemaQueries string

//go:embed queries/time_marks.sql
var timeMarkQueries string

//go:embed queries/transaction.sql
var transactionQueries string

//go:embed queries/waiting.sql
var waitingQueries string

// statements maps each statement's name to its SQL.
type statements map[string]string

func newStatements(prefix string) statements {
	s := make(statements)
	files := []string{
		groupQueries, limitQueries, logQueries, retentionQueries, scheduleQueries, schemaQueries, timeMarkQueries, transactionQueries, waitingQueries,
	}
	for _, file := range files {
		for _, section := range strings.Split(file, "-- name: ")[1:] {
			name, text, _ := strings.Cut(section, "\n")
			s[name] = addPrefix(prefix, strings.TrimSuffix(strings.TrimSpace(text), ";"))
		}
	}
	s.addBatches(batchNames)
	s.addBatches(indexedBatchNames)
	s.addBatches(scheduleBatchNames)
	return s
}

// batchSizes lists the row counts for which there is an INSERT statement, largest first.
var batchSizes = []int{50, 10, 1}

// The INSERT statements by row count, for streams without and with IndexKeys, and for scheduled events.
var (
	batchNames         = map[int]string{50: "insert-events-50", 10: "insert-events-10", 1: "insert-events"}
	indexedBatchNames  = map[int]string{50: "insert-indexed-events-50", 10: "insert-indexed-events-10", 1: "insert-indexed-events"}
	scheduleBatchNames = map[int]string{50: "schedule-50", 10: "schedule-10", 1: "schedule"}
)

// addBatches derives the multi-row INSERT statements from the single-row one.
func (s statements) addBatches(names map[int]string) {
	single := s[names[1]]
	start := strings.Index(single, "(?")
	end := start + strings.Index(single[start:], ")") + 1
	row := single[start:end]
	for _, n := range batchSizes {
		s[names[n]] = single[:start] + strings.Repeat(row+", ", n-1) + single[start:]
	}
}

var placeholder = regexp.MustCompile(`\{[a-z_]+\}`)

func addPrefix(prefix, text string) string {
	return placeholder.ReplaceAllStringFunc(text, func(found string) string {
		name := prefix + found[1:len(found)-1]
		return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
	})
}
