package programtest_test

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

var (
	allCases = flag.Bool("all", false, "play every trouble on each of a program's databases, as the long tier does")
	patience = flag.Duration("patience", 3*time.Minute, "how long a case waits for something that has to happen")
)

// casesAtOnce exceeds the number of cores, because a case spends most of its time waiting for retries and polls.
const casesAtOnce = 24

func TestMain(m *testing.M) {
	ofGORM := goleak.IgnoreAnyFunction("gorm.io/gorm/internal/lru.NewLRU[...].func1") // it never ends
	goleak.VerifyTestMain(testservers.Main(m), ofGORM)
}

func TestPrograms(t *testing.T) {
	tier.Ordinary(t)
	wantsAll := *allCases || tier.IsLong()
	slots := make(chan struct{}, casesAtOnce)
	runAll(t, allDatabases, func(t *testing.T, kind databaseKind) {
		t.Helper()
		openDatabase := startServer(t, kind)
		suited := slices.DeleteFunc(slices.Clone(programs), func(p program) bool { return p.listTroubles(kind, wantsAll) == nil })
		runAll(t, suited, func(t *testing.T, p program) {
			t.Helper()
			runAll(t, p.listTroubles(kind, wantsAll), func(t *testing.T, trouble trouble) {
				t.Helper()
				slots <- struct{}{}
				t.Cleanup(func() { <-slots })
				s := newShop(t, openDatabase(t), p)
				trouble.play(s)
				s.check()
			})
		})
	})
}

// runAll runs a subtest for each item concurrently. Unlike t.Parallel, it isn't limited to the number of cores.
func runAll[T fmt.Stringer](t *testing.T, items []T, test func(*testing.T, T)) {
	t.Helper()
	var tests sync.WaitGroup
	for _, item := range items {
		tests.Go(func() { t.Run(item.String(), func(t *testing.T) { test(t, item) }) })
	}
	tests.Wait()
}

// poll reports whether isDone became true before the test failed or its patience ran out.
func poll(t *testing.T, isDone func() bool) bool {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), *patience)
	defer cancel()
	for delay := 20 * time.Millisecond; !isDone(); delay = min(2*delay, 300*time.Millisecond) {
		if t.Failed() || pause(ctx, delay) != nil {
			return false
		}
	}
	return true
}

// pause returns an error if ctx is cancelled first.
func pause(ctx context.Context, duration time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(duration):
		return nil
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
