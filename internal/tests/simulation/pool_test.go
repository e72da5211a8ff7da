package simulation_test

import (
	"flag"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/tests/simulation"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

var workloads = flag.Int("workloads", 20, "how many workloads to compare with a plain pool")

// When nothing is wrong, a group must be about as quick as a plain worker pool, and leave its backlog in the store. One
// workload in twenty may miss that.
func TestGroupIsLikePlainPool(t *testing.T) {
	tier.Ordinary(t)
	missed := 0
	for i := range uint64(*workloads) {
		workload := simulation.GenerateWorkload(*firstSeed + i)
		got := simulation.MeasureWorkload(t, &workload)
		pool := simulation.MeasurePools(t, &workload)
		isQuick := isClose(got.Finish, pool.Finish) && isClose(got.MeanWait, pool.MeanWait) && isClose(got.P99Wait, pool.P99Wait)
		if !isQuick || got.LeasesPerCall > 3*pool.LeasesPerCall {
			t.Logf("%v\ngroup: %+v\npool:  %+v", &workload, got, pool)
			missed++
		}
	}
	t.Logf("%d of %d workloads miss a bound", missed, *workloads)
	if missed > *workloads/20 {
		t.Error("that is more than one in twenty")
	}
}

// isClose allows 15% more than the pool's time, and a second for a poll.
func isClose(got, pool time.Duration) bool { return got <= pool*115/100+time.Second }
