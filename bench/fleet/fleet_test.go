package fleet

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"
	"text/tabwriter"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/testservers"
)

var (
	rounds    = flag.Int("rounds", 1, "how often to run each case")
	chartFile = flag.String("chart", "", "draw throughput against processes into this SVG `file`")
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testservers.Main(m)) }

// scene is one case of the benchmark.
type scene struct {
	system     string // see servers.prepare
	load       string // see scene.run
	processes  int
	delay      time.Duration // each way
	partitions int
}

func (s scene) String() string {
	return fmt.Sprintf("%s/%s/%d/%v/%d", s.system, s.load, s.processes, s.delay, s.partitions)
}

func listScenes() (all []scene) {
	for _, delay := range []time.Duration{time.Millisecond, 10 * time.Millisecond} {
		for _, processes := range []int{2, 5, 10, 20, 40} {
			for _, system := range []string{"postgres", "river", "postgres-key", "postgres-tx", "mariadb", "mariadb-tx", "mongodb", "redis"} {
				all = append(all, scene{system, backlog, processes, delay, 1})
			}
		}
		for _, system := range []string{"postgres", "postgres-key", "postgres-tx", "mariadb", "mariadb-tx", "mongodb"} {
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
	fmt.Fprintln(table, "\ncase\tmedian\trange\tshare\t÷ River\ttwice\twarnings")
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
		fmt.Fprintf(table, "%s\t%.0f %s\t%.0f-%.0f\t%s\t%s\t%d\t%d\n", s, quantile(values, 0.5), all[0].unit,
			slices.Min(values), slices.Max(values), share, ratioToRiver(s, results), twice, warnings)
	}
	if err := table.Flush(); err != nil {
		b.Fatal(err)
	}
}

// ratioToRiver returns the median of the ratios of each round, or "" if River has not run the same case.
func ratioToRiver(s scene, results map[scene][]result) string {
	peer := s
	peer.system = "river"
	if s.system != "postgres" || len(results[peer]) != len(results[s]) {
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

func quantile(values []float64, q float64) float64 {
	return slices.Sorted(slices.Values(values))[int(q*float64(len(values)-1)+0.5)]
}

// The benchmark must count right: each system hands each event to one handler.
func TestSystemsHandleEachEventOnce(t *testing.T) {
	running := newServers(t)
	for _, system := range []string{"postgres", "river", "postgres-key", "postgres-tx"} {
		t.Run(system, func(t *testing.T) {
			const events = 60
			f := startFleet(t, scene{system: system, processes: 3, delay: time.Millisecond, partitions: 1}, running, events)
			f.work.waitFor(t, events)
			if r := f.stop(result{}); r.twice > 0 {
				t.Errorf("%d events were handled twice", r.twice)
			}
		})
	}
}
