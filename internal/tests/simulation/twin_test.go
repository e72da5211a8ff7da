package simulation_test

import (
	"flag"
	"strconv"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/tests/simulation"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

var twins = flag.Int("twins", 0, "how many services to compare with their twins; the default depends on the tier")

// forSeeds runs a subtest for each seed.
func forSeeds(t *testing.T, count int, test func(t *testing.T, seed uint64)) {
	t.Helper()
	if *twins > 0 {
		count = *twins
	}
	for i := range uint64(count) {
		seed := *firstSeed + i
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) { test(t, seed) })
	}
}

// Five minutes after an incident, a group must behave like a twin that never had it.
func TestSpecialModesEnd(t *testing.T) {
	tier.Ordinary(t)
	forSeeds(t, tier.Size(7, 210), func(t *testing.T, seed uint64) {
		t.Helper()
		incident := simulation.GenerateShort(seed)
		got := simulation.MeasureAftermath(t, incident)
		twin := simulation.MeasureAftermath(t, incident.Twin())
		t.Logf("%v, %+v\ngot:  %+v\ntwin: %+v", &incident, incident.Operation, got, twin)

		// Which processes take the last bit of work is a matter of chance, so only those count that the twin relies on.
		evenShare := sum(twin.Finished) / incident.Processes
		working := countAtLeast(got.Finished, 1)
		needed := countAtLeast(twin.Finished, evenShare/2)
		if working < needed {
			t.Errorf("%d processes get work, but %d of the twin's do", working, needed)
		}
		difference := sum(got.Finished) - sum(twin.Finished)
		if max(difference, -difference) > sum(twin.Finished)/10 {
			t.Errorf("%d events were finished, but the twin finished %d", sum(got.Finished), sum(twin.Finished))
		}
		if got.Unfinished > 2*twin.Unfinished+int64(incident.Handlers())+10 {
			t.Errorf("%d events are unfinished, but the twin has %d", got.Unfinished, twin.Unfinished)
		}
		if got.Retrying > twin.Retrying+2 || got.DeadLetters > 0 || got.OpenCircuits > 0 {
			t.Errorf("%d retries, %d dead letters and %d open circuits are left", got.Retrying, got.DeadLetters, got.OpenCircuits)
		}
		if got.MeanWait > 2*twin.MeanWait+500*time.Millisecond {
			t.Errorf("events wait for %v, but the twin's wait for %v", got.MeanWait, twin.MeanWait)
		}
		if got.Fetches > twin.Fetches*3/2 {
			t.Errorf("%d fetches were made, but the twin made %d", got.Fetches, twin.Fetches)
		}
	})
}

func TestHealthyProcessDoesNoHarm(t *testing.T) {
	tier.Ordinary(t)
	forSeeds(t, tier.Size(9, 150), func(t *testing.T, seed uint64) {
		t.Helper()
		incident := simulation.GenerateFlaky(seed)
		before := simulation.MeasureBacklog(t, incident)
		incident.Processes++
		after := simulation.MeasureBacklog(t, incident)
		t.Logf("%v\n%v, and %v with one process fewer", &incident, after, before)
		if after > before*3/2+5*time.Second {
			t.Errorf("the backlog takes %v with one more process, instead of %v", after, before)
		}
	})
}

func sum(numbers []int) (total int) {
	for _, n := range numbers {
		total += n
	}
	return total
}

func countAtLeast(numbers []int, least int) (count int) {
	for _, n := range numbers {
		if n >= least {
			count++
		}
	}
	return count
}
