package simulation_test

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/tests/simulation"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the seed of the first incident")
	incidents = flag.Int("incidents", 4, "how many incidents to play")
)

// If there are enough handlers for the first attempts, the circuit breaker must not make healthy events wait much
// longer than they would without it. One incident in a hundred may miss that.
func TestHealthyEventsGoOn(t *testing.T) {
	tier.Ordinary(t)
	var with, without []simulation.Result
	missed := 0
	for seed := *firstSeed; len(with) < *incidents; seed++ {
		incident := simulation.Generate(seed)
		if float64(incident.Handlers()) <= incident.HandlersForTrouble() || len(incident.ListHealthy()) == 0 {
			continue
		}
		if seed%5 == 0 { // as many calls at once, but by a limit of the group
			incident.Config.MaxConcurrent = incident.Handlers()
			incident.Concurrency *= 2
		}
		on := simulation.Play(t, incident, simulation.Options{})
		off := simulation.Play(t, incident, simulation.Options{IgnoreOutages: true})
		with = append(with, on)
		without = append(without, off)
		t.Logf("%v\nwith:    %+v\nwithout: %+v", &incident, on, off)
		if on.NotDone > 0 {
			t.Errorf("seed %d: %d events have never succeeded", seed, on.NotDone)
		}
		if on.P99 > off.P99*3/2+4*time.Minute {
			t.Logf("seed %d misses the bound", seed)
			missed++
		}
	}
	logSummary(t, "with the breaker", with)
	logSummary(t, "without it", without)
	t.Logf("%d of %d incidents miss the bound", missed, len(with))
	if missed > len(with)/100 {
		t.Error("that is more than one in a hundred")
	}
}

// A key that recovers must not wait for the backlog of a key that stays down. These incidents are costly to play, so
// there is one for every 25 of the others.
func TestRecoveredKeyGoesOn(t *testing.T) {
	tier.Ordinary(t)
	for i := range uint64(max(*incidents/25, 2)) {
		incident := simulation.GenerateRecovery(*firstSeed + i)
		if left := simulation.CountUnrecovered(t, incident); left > 0 {
			t.Errorf("%v: %d events are still waiting 30 seconds after their key has recovered", &incident, left)
		}
	}
}

func logSummary(t *testing.T, side string, results []simulation.Result) {
	t.Helper()
	var waits, recoveries []time.Duration
	failedCalls := 0
	for _, r := range results {
		waits = append(waits, r.P99)
		recoveries = append(recoveries, r.Recovery)
		failedCalls += r.FailedCalls
	}
	t.Logf("%s, in 50, 75, 90 and 99%% of the incidents: p99 %v, recovery %v; %d failed calls in all",
		side, listPercentiles(waits), listPercentiles(recoveries), failedCalls)
}

func listPercentiles(times []time.Duration) (percentiles []time.Duration) {
	slices.Sort(times)
	for _, percent := range []int{50, 75, 90, 99} {
		percentiles = append(percentiles, times[len(times)*percent/100].Round(100*time.Millisecond))
	}
	return percentiles
}
