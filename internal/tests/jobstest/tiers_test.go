package jobstest_test

import (
	"slices"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// The job table's rules exist only once, whereas its SQL differs between the databases. A test therefore says which of
// the two it is about. The quick tier, which CI runs with the race detector, has the tests that need only SQLite.

var allDatabases = []string{"postgres", "mysql", "sqlite"}

// onEachDatabase runs a test of the table's SQL, or of its locks.
func onEachDatabase(t *testing.T, test func(*testbed)) {
	t.Helper()
	onDatabases(t, allDatabases, test)
}

// onAnyDatabase runs a test of the table's rules. It uses SQLite, and the servers only in the long tier.
func onAnyDatabase(t *testing.T, test func(*testbed)) {
	t.Helper()
	onDatabases(t, oneOrAll("sqlite"), test)
}

// oneOrAll returns one kind of database, or all of them in the long tier.
func oneOrAll(kind string) []string { return tier.Size([]string{kind}, allDatabases) }

func onDatabases(t *testing.T, kinds []string, test func(*testbed)) {
	t.Helper()
	if !slices.Equal(kinds, []string{"sqlite"}) {
		tier.Ordinary(t)
	}
	t.Parallel()
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			test(newTestbed(t, kind))
		})
	}
}
