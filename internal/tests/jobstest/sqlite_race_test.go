//go:build race

package jobstest_test

// The race detector makes modernc.org/sqlite too slow, both to compile and to run, so these runs use go-sqlite3.
const (
	sqliteDriver  = "sqlite3"
	sqliteOptions = "?_txlock=immediate&_busy_timeout=60000&_journal_mode=WAL&_synchronous=OFF"
)
