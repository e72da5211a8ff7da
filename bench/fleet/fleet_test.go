package fleet

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

var (
	rounds    = flag.Int("rounds", 1, "how often to run each case")
	burst     = flag.Int("burst", 25, "how many `orders` each append of the load live has; lower it if the load fills all cores")
	chartFile = flag.String("chart", "", "draw the latency of the service into this SVG `file`")
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testservers.Main(m)) }

// scene is one case of the benchmark.
type scene struct {
	system     string // a name for servers.prepare, and its features, as in postgres-key-tx
	load       string // see scene.run
	processes  int
	delay      time.Duration // each way
	partitions int
}

func (s scene) String() string {
	return fmt.Sprintf("%s/%s/%d/%v/%d", s.system, s.load, s.processes, s.delay, s.partitions)
}

// The features of a system.
const (
	byKey    = "key"    // OrderingKey, with 10,000 keys
	fewKeys  = "200"    // only 200 keys
	filtered = "filter" // the group's filter passes one more event for every two that it selects
	inTx     = "tx"     // each handler runs in a transaction that also finishes its event
	// River normally has a short FetchCooldown in these benchmarks.
	defaultCooldown = "default"
	// The handlers of further groups do nothing. River has a queue for each, and a job for each group that wants an event.
	fiveGroups = "five" // five groups get each event
	idleGroups = "idle" // 19 more groups want other types
)

// The service has all features. River has neither order nor filters.
const (
	service             = "postgres-key-filter-tx"
	riverService        = "river-tx"
	defaultRiverService = riverService + "-" + defaultCooldown
)

func (s scene) has(feature string) bool {
	return slices.Contains(strings.Split(s.system, "-")[1:], feature)
}

// kind returns the system without its features.
func (s scene) kind() string { return strings.Split(s.system, "-")[0] }

// listOtherGroups names the groups that each process runs beside the measured group.
func (s scene) listOtherGroups() (names []string) {
	count := 0
	if s.has(fiveGroups) {
		count = 4
	} else if s.has(idleGroups) {
		count = 19
	}
	for i := range count {
		names = append(names, fmt.Sprint("other-", i))
	}
	return names
}

// shape is a case of the load single.
type shape struct {
	label, features string
	processes       int
}

var shapes = []shape{
	{"one group", "", 3}, {"five groups", "-" + fiveGroups, 3}, {"one of twenty groups", "-" + idleGroups, 3}, {"twenty processes", "", 20},
}

func (s shape) sceneOf(system string) scene {
	return scene{system + s.features, single, s.processes, time.Millisecond, 1}
}

func listScenes() (all []scene) {
	all = []scene{
		{"postgres-key", light, 3, time.Millisecond, 1},
		{"dbos", light, 3, time.Millisecond, 1},
		{"redis", single, 3, time.Millisecond, 1},
		{"asynq", single, 3, time.Millisecond, 1},
		{"sqlite", light, 1, 0, 1},
		{"riversqlite", light, 1, 0, 1},
		{"sqlite-key-filter", light, 1, 0, 1},
		{"sqlite-key-filter-" + idleGroups, light, 1, 0, 1},
	}
	for _, s := range shapes {
		for _, system := range []string{service, riverService, defaultRiverService, "mariadb-key-filter", "mongodb-key-filter", "redis-key-filter"} {
			all = append(all, s.sceneOf(system))
		}
	}
	for _, delay := range []time.Duration{time.Millisecond, 10 * time.Millisecond} {
		for _, system := range []string{service, riverService, "postgres-key-filter", "postgres", "river", service + "-200"} {
			all = append(all, scene{system, live, 20, delay, 1})
		}
		all = append(all, scene{service, backlog, 20, delay, 1}, scene{riverService, backlog, 20, delay, 1})
		for _, kind := range []string{"mariadb", "mongodb", "redis"} {
			ordered := kind + "-key-filter"
			all = append(all, scene{kind, live, 20, delay, 1}, scene{ordered, live, 20, delay, 1}, scene{ordered, live, 20, delay, 16})
		}
		for _, ordered := range []string{"mariadb-key-filter", "mongodb-key-filter"} {
			all = append(all, scene{ordered + "-200", live, 20, delay, 1}, scene{ordered, backlog, 20, delay, 1})
		}
		all = append(all, scene{"mariadb-key-filter-tx", live, 20, delay, 1})
		for _, processes := range []int{2, 5, 10, 20, 40} {
			for _, system := range []string{"postgres", "river", "postgres-key", "postgres-tx", "mariadb", "mariadb-tx", "mongodb", "redis"} {
				all = append(all, scene{system, backlog, processes, delay, 1})
			}
		}
		for _, system := range []string{"postgres", "mariadb", "mariadb-tx", "mongodb"} {
			all = append(all, scene{system, backlog, 20, delay, 16})
		}
		for _, system := range []string{"postgres", "mariadb", "mongodb", "redis"} {
			all = append(all, scene{system, rare, 2, delay, 1}, scene{system, rare, 20, delay, 1}, scene{system, trickle, 2, delay, 1})
		}
		for _, load := range []string{trickle, flow, slow} {
			for _, system := range []string{"postgres", "river", "mariadb", "mongodb", "redis"} {
				all = append(all, scene{system, load, 20, delay, 1})
			}
		}
	}
	return all
}

func BenchmarkFleet(b *testing.B) {
	running := newServers(b)
	results := make(map[scene][]result)
	for round := 1; round <= *rounds; round++ {
		scenes := listScenes()
		if round%2 == 0 {
			slices.Reverse(scenes)
		}
		for _, s := range scenes {
			b.Run(fmt.Sprintf("%d/%s", round, s), func(b *testing.B) {
				r := s.run(b, running)
				results[s] = append(results[s], r)
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(r.value, r.unit)
				b.ReportMetric(r.tripsPerEvent, "trips/event")
			})
		}
	}
	printMedians(b, results)
	if *chartFile == "" {
		return
	}
	if err := os.WriteFile(*chartFile, drawChart(results), 0o600); err != nil {
		b.Fatal(err)
	}
}

func printMedians(b *testing.B, results map[scene][]result) {
	b.Helper()
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\ncase\tmedian\trange\tp99\tshare\t÷ River\tWAL bytes\tCPU µs\ttrips\ttwice\twarnings")
	for _, s := range listScenes() {
		all := results[s]
		if len(all) == 0 {
			continue
		}
		values := valuesOf(all)
		share := ""
		if s.load == backlog {
			share = fmt.Sprintf("%.2f", quantile(values, 0.5)/s.possibleRate())
		}
		var twice, warnings int
		for _, r := range all {
			twice += r.twice
			warnings += r.warnings
		}
		fmt.Fprintf(table, "%s\t%.0f %s\t%.0f-%.0f\t%.0f\t%s\t%s\t%.0f\t%.0f\t%.1f\t%d\t%d\n", s, quantile(values, 0.5), all[0].unit,
			slices.Min(values), slices.Max(values), medianOf(all, readP99), share, ratioToRiver(s, results), medianOf(all, readWAL),
			1000*medianOf(all, readCPU), medianOf(all, readTrips), twice, warnings)
	}
	if err := table.Flush(); err != nil {
		b.Fatal(err)
	}
}

// ratioToRiver returns the median of the ratios of each round, or "" if River has not run the same case.
func ratioToRiver(s scene, results map[scene][]result) string {
	peer := s
	peer.system = "river"
	for _, feature := range []string{inTx, fiveGroups, idleGroups} {
		if s.has(feature) {
			peer.system += "-" + feature
		}
	}
	if s.kind() != "postgres" || len(results[peer]) != len(results[s]) {
		return ""
	}
	ratios := valuesOf(results[s])
	for i, r := range results[peer] {
		ratios[i] /= r.value
	}
	return fmt.Sprintf("%.2f", quantile(ratios, 0.5))
}

func valuesOf(results []result) (values []float64) {
	for _, r := range results {
		values = append(values, r.value)
	}
	return values
}

func readValue(r result) float64 { return r.value }
func readP99(r result) float64   { return r.p99 }
func readCPU(r result) float64   { return r.cpuPerEvent }
func readTrips(r result) float64 { return r.tripsPerEvent }
func readWAL(r result) float64   { return r.walPerEvent }

func medianOf(results []result, read func(result) float64) float64 {
	var values []float64
	for _, r := range results {
		values = append(values, read(r))
	}
	return quantile(values, 0.5)
}

func quantile(values []float64, q float64) float64 {
	return slices.Sorted(slices.Values(values))[int(q*float64(len(values)-1)+0.5)]
}

// The benchmark must count right: each system hands each event to one handler.
func TestSystemsHandleEachEventOnce(t *testing.T) {
	tier.Long(t)
	running := newServers(t)
	for _, system := range []string{"postgres", "river", "dbos", "asynq", "sqlite", "riversqlite", service + "-" + fiveGroups, riverService + "-" + fiveGroups} {
		t.Run(system, func(t *testing.T) {
			const events = 60
			f := startFleet(t, scene{system: system, load: single, processes: 3, delay: time.Millisecond, partitions: 1}, running, events)
			f.work.waitFor(t, events)
			if r := f.stop(result{}); r.twice > 0 {
				t.Errorf("%d events were handled twice", r.twice)
			}
		})
	}
}
