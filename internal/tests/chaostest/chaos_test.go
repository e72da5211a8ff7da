package chaostest_test

import (
	"cmp"
	"flag"
	"maps"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"
	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// TestMain runs the tests, or the process of a campaign.
func TestMain(m *testing.M) {
	if text := os.Getenv(processVariable); text != "" {
		os.Exit(runAssignment(text))
	}
	logging.Disable()
	// The Redis driver keeps dialing a dead server for up to a second after its client was closed.
	dialing := goleak.IgnoreAnyFunction("github.com/redis/go-redis/v9/internal/pool.(*ConnPool).tryDial")
	goleak.VerifyTestMain(testservers.Main(m), dialing)
}

// These flags are for make chaos. Without -store, the campaigns run on every durable store at the size of their tier.
var (
	storeFlag     = flag.String("store", fileStore, "file, sqlite, postgres, mysql, redis, mongo, redis-cluster or mongo-shards")
	failoverFlag  = flag.Bool("failover", false, "also fail over to a replica that is behind, if the store has replicas")
	eventsFlag    = flag.Int("events", 2000, "number of events")
	processesFlag = flag.Int("processes", mostProcesses, "number of processes")
	delayFlag     = flag.Duration("delay", 0, "how long bytes take to a single server, and back")
	seedFlag      = flag.Uint64("seed", 0, "makes the plan; 0 takes RHEO_TEST_SEED, or else a random one")
)

func isStoreChosen() (isChosen bool) {
	flag.Visit(func(f *flag.Flag) { isChosen = isChosen || f.Name == "store" })
	return isChosen
}

// scale is like tier.Size, but also returns full for make chaos.
func scale[T any](small, full T) T {
	if isStoreChosen() {
		return full
	}
	return tier.Size(small, full)
}

func chooseSeed() uint64 {
	given, _ := strconv.ParseUint(os.Getenv("RHEO_TEST_SEED"), 10, 64) // 0 if it is not set
	return cmp.Or(*seedFlag, given, 1+rand.Uint64N(1_000_000))
}

// runOnStores runs a parallel subtest for each store, or only one for the store that the flag names.
func runOnStores(t *testing.T, names []string, play func(t *testing.T, name string)) {
	t.Helper()
	if isStoreChosen() {
		names = []string{*storeFlag}
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			play(t, name)
		})
	}
}

// runSideBySide is for subtests that spend most of their time waiting, and so should not count against -parallel.
func runSideBySide(t *testing.T, names []string, play func(t *testing.T, name string)) {
	t.Helper()
	var running sync.WaitGroup
	for _, name := range names {
		running.Go(func() { t.Run(name, func(t *testing.T) { play(t, name) }) })
	}
	running.Wait()
}

func TestChaos(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	tier.NoRerun(t)
	runOnStores(t, slices.Concat(durableStores, slices.Sorted(maps.Keys(sqliteVariants))), playCampaigns)
}

// playCampaigns checks the fencing on every store. Outside the long tier, each other campaign plays on at most two: one
// with rows and one with a ledger.
func playCampaigns(t *testing.T, name string) {
	t.Helper()
	t.Run("fencing", func(t *testing.T) { playFencing(t, name) })
	if sqliteVariants[name] != "" {
		return
	}
	if scale(name == postgresStore || name == fileStore, true) {
		t.Run("poison", func(t *testing.T) { playPoison(t, name) })
	}
	if scale(name == postgresStore || name == sqliteStore, true) {
		t.Run("effects", func(t *testing.T) { playEffects(t, name) })
	}
	if scale(name == fileStore, true) {
		t.Run("features", func(t *testing.T) { playFeatures(t, name) })
	}
	if (*failoverFlag || tier.IsLong()) && slices.Contains(serverStores, name) {
		t.Run("failover", func(t *testing.T) { playFailover(t, name) })
	}
}

func playPoison(t *testing.T, name string) {
	t.Helper()
	events := scale(1000, *eventsFlag)
	c := newCampaign(t, newSite(t, name), events, 10*time.Minute+time.Duration(events)*2*time.Millisecond)
	if err := c.runPlan(t); err != nil {
		t.Errorf("%v\n%s", c.plan, shorten(err))
	}
}

func TestSamePlan(t *testing.T) {
	t.Parallel()
	a, b, other := newPlan(1, 10_000), newPlan(1, 10_000), newPlan(2, 10_000)
	if !reflect.DeepEqual(a, b) || reflect.DeepEqual(a, other) {
		t.Errorf("seed 1 makes\n%v and\n%v, and seed 2 makes\n%v", a, b, other)
	}
}
