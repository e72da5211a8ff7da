package chaostest_test

import (
	"cmp"
	"flag"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/tests/testservers"
)

// TestMain runs the tests, or the process of a campaign.
func TestMain(m *testing.M) {
	if text := os.Getenv(processVariable); text != "" {
		os.Exit(runAssignment(text))
	}
	goleak.VerifyTestMain(testservers.Main(m))
}

// The defaults are a small campaign that is always the same. Make chaos runs larger ones.
var (
	storeFlag     = flag.String("store", fileStore, "file, sqlite, postgres, mysql, redis, mongo, redis-cluster or mongo-shards")
	failoverFlag  = flag.Bool("failover", false, "also fail over to a replica that is behind, if the store has replicas")
	eventsFlag    = flag.Int("events", 2000, "number of events")
	processesFlag = flag.Int("processes", mostProcesses, "number of processes")
	delayFlag     = flag.Duration("delay", 0, "how long bytes take to a single server, and back")
	seedFlag      = flag.Uint64("seed", 1, "makes the plan; 0 chooses one")
)

func TestChaos(t *testing.T) { //nolint:tparallel // each campaign needs the whole machine and its own servers
	t.Parallel()
	t.Run("poison", playPoison)
	if *failoverFlag && slices.Contains([]string{postgresStore, mysqlStore, redisStore, mongoStore}, *storeFlag) {
		t.Run("failover", func(t *testing.T) { playFailover(t, *storeFlag) })
	}
	t.Run("effects", playEffects)
	t.Run("features", playFeatures)
}

func playPoison(t *testing.T) {
	limit := 10*time.Minute + time.Duration(*eventsFlag)*2*time.Millisecond
	seed := cmp.Or(*seedFlag, 1+rand.Uint64N(1_000_000))
	t.Logf("STORE=%s %v", *storeFlag, newPlan(seed, *eventsFlag))
	start := time.Now()
	if err := runCampaign(t, *storeFlag, seed, *eventsFlag, "", limit); err != nil {
		t.Errorf("to repeat the plan, run: make chaos STORE=%s SEED=%d EVENTS=%d\n%s", *storeFlag, seed, *eventsFlag, shorten(err))
	}
	t.Logf("took %v", time.Since(start).Round(time.Second))
}

func TestSamePlan(t *testing.T) {
	t.Parallel()
	a, b, other := newPlan(1, 10_000), newPlan(1, 10_000), newPlan(2, 10_000)
	if !reflect.DeepEqual(a, b) || reflect.DeepEqual(a, other) {
		t.Errorf("seed 1 makes\n%v and\n%v, and seed 2 makes\n%v", a, b, other)
	}
}
