//go:build !race

package jobstest_test

import _ "modernc.org/sqlite"

const (
	sqliteDriver  = "sqlite"
	sqliteOptions = "?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)&_pragma=synchronous(OFF)"
)
