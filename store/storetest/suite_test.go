package storetest_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/storetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// bugVariable is the environment variable that names the bug of the simple store.
const bugVariable = "RHEO_PLANTED_BUG"

func config() storetest.Config {
	bug, timeout := os.Getenv(bugVariable), time.Minute
	if bug != "" {
		timeout = 3 * time.Second
	}
	return storetest.Config{
		Open:   func(_ *testing.T, clock storekit.Clock) rheo.Store { return openSimple(clock, bug) },
		Reopen: func(_ *testing.T, s rheo.Store, _ storekit.Clock) rheo.Store { return s.(*simpleStore).reopen() },
		Join: func(_ *testing.T, s rheo.Store, _ storekit.Clock) rheo.Store {
			return &simpleStore{simpleData: s.(*simpleStore).simpleData, bug: bug}
		},
		BeginTx: func(_ *testing.T, s rheo.Store) storetest.Transaction {
			tx := &simpleTx{store: s.(*simpleStore)}
			return storetest.Transaction{Tx: tx, Commit: tx.commit, Rollback: tx.rollback}
		},
		RemoveRows: func(_ *testing.T, s rheo.Store, stream string, partition int, sequences []int64) {
			s.(*simpleStore).removeEvents(stream, partition, sequences)
		},
		Scale:   0.2,
		Timeout: timeout,
	}
}

// The simple store enforces a group's MaxAttempts itself, as a store without IgnoresMaxAttempts may.
func TestSimpleStore(t *testing.T) {
	tier.NoRace(t)
	t.Parallel()
	storetest.Run(t, config())
}

func TestSimpleStoreModel(t *testing.T) {
	t.Parallel()
	storetest.RunModel(t, config())
}

func TestCaseNamesAreUnique(t *testing.T) {
	t.Parallel()
	seen := make(map[string]bool)
	for _, name := range storetest.Cases() {
		if seen[name] || strings.Count(name, "/") != 1 {
			t.Errorf("the name %q is used twice, or is not of the form group/case", name)
		}
		seen[name] = true
	}
}
