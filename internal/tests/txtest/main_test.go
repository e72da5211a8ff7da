package txtest_test

import (
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/tests/testservers"
)

// TestMain runs the tests, or a consumer if another test has started this process.
func TestMain(m *testing.M) {
	ofGORM := goleak.IgnoreAnyFunction("gorm.io/gorm/internal/lru.NewLRU[...].func1") // it never ends
	goleak.VerifyTestMain(testservers.Main(m), ofGORM)
}

// patience is how long tests wait for something that always happens. Only a test that fails needs it.
const patience = 5 * time.Minute

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}
