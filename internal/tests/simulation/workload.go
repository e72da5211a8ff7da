package simulation

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
)

// This file generates ordinary workloads, in which nothing is wrong, for the comparison with a plain pool (pool.go).

// Workload is a healthy service with quick and long jobs.
type Workload struct {
	Incident
	LongShare float64       // the fraction of the jobs that are long; CallTime is the median of the others
	LongTime  time.Duration // the median duration of a long job
	// HasLongType is true if the long jobs have a type of their own. Otherwise nothing tells them from quick ones.
	HasLongType bool
	Arrivals    Arrivals
}

// Arrivals says when a workload's jobs are appended.
type Arrivals string

// The kinds of arrivals.
const (
	Steady  Arrivals = "steady"
	Backlog Arrivals = "backlog" // all at once
	Nightly Arrivals = "nightly" // light traffic, and in the middle of it a backlog of long jobs
)

// GenerateWorkload returns a random workload of a few hundred jobs.
func GenerateWorkload(seed uint64) Workload {
	random := rand.New(rand.NewPCG(seed, 6))
	w := Workload{
		Incident: Incident{
			Seed:        seed,
			Traffic:     Traffic{Keys: drawOne(random, 0, 0, 1, 5, 50, 5000), Types: drawOne(random, 1, 1, 3, 10)},
			CallTime:    drawDuration(random, 20*time.Millisecond, time.Second),
			Spread:      drawOne(random, 0, 0.3, 1),
			Processes:   drawOne(random, 1, 1, 2, 3, 4),
			Concurrency: drawOne(random, 1, 2, 3, 5, 10, 10, 20),
			Partitions:  drawOne(random, 1, 4, 16),
			Operation:   Operation{StoreLatency: drawOne(random, 0, 2*time.Millisecond, 10*time.Millisecond, 30*time.Millisecond)},
		},
		LongShare:   drawOne(random, 0, 0.05, 0.2, 0.5),
		LongTime:    drawDuration(random, 2*time.Second, 40*time.Second),
		HasLongType: random.IntN(3) > 0,
		Arrivals:    drawOne(random, Steady, Steady, Backlog, Nightly),
	}
	w.drawLimit(random)
	w.drawJobs(random)
	if random.IntN(4) == 0 {
		w.Troubles = []Trouble{{Scope: Calls, Share: 0.02, Until: forever, CallTime: w.CallTime}}
	}
	if random.IntN(3) == 0 { // a deploy replaces all processes
		at := time.Duration(random.Float64() * float64(playPool(&w.Incident, inOrder).Finish))
		for process := range w.Processes {
			w.Restarts = append(w.Restarts, Restart{At: at, Process: process})
		}
	}
	return w
}

func (w *Workload) drawLimit(random *rand.Rand) {
	w.Config.Ordering = rheo.OrderingNone
	switch random.IntN(8) {
	case 0, 1:
		w.Config.Ordering = rheo.OrderingKey
	case 2:
		w.Config.MaxPerKey = drawOne(random, 1, 2, 5)
	case 3:
		w.Config.MaxConcurrent = 1 + random.IntN(w.Handlers())
	}
}

// drawJobs fills in the events. Steady traffic uses up to 80% of the calls that may run at once.
func (w *Workload) drawJobs(random *rand.Rand) {
	atOnce := w.countWorkers()
	if w.Traffic.Keys > 0 {
		atOnce = min(atOnce, w.Traffic.Keys*w.countPerKey())
	}
	median := (1-w.LongShare)*w.CallTime.Seconds() + w.LongShare*w.LongTime.Seconds()
	mean := median*math.Exp(w.Spread*w.Spread/2) + 2*w.StoreLatency.Seconds()
	load := drawOne(random, 0.3, 0.6, 0.8)
	count := min(100+10*atOnce, 500)
	if w.Arrivals == Nightly {
		load = 0.2
		count /= 2
	}
	w.Traffic.PerSecond = load * float64(atOnce) / mean

	const start = 5 * time.Second // the processes are running by then
	w.Duration = start
	for range count {
		if w.Arrivals != Backlog {
			w.Duration += toDuration(random.ExpFloat64() / w.Traffic.PerSecond)
		}
		w.addJob(random, w.Duration, random.Float64() < w.LongShare)
	}
	if w.Arrivals == Nightly {
		for range count {
			w.addJob(random, (start+w.Duration)/2, true)
		}
	}
	slices.SortStableFunc(w.jobs, func(a, b Event) int { return cmp.Compare(a.Appended, b.Appended) })
}

func (w *Workload) addJob(random *rand.Rand, at time.Duration, isLong bool) {
	e := Event{Key: random.IntN(max(w.Traffic.Keys, 1)), Type: random.IntN(w.Traffic.Types), Appended: at, payload: random.Float64()}
	median := w.CallTime
	if isLong {
		median = w.LongTime
	}
	if isLong && w.HasLongType {
		e.Type = w.Traffic.Types
	}
	const widest = 2.5 // standard deviations, so that no job comes near HandlerTimeout
	e.callTime = toDuration(median.Seconds() * math.Exp(w.Spread*min(random.NormFloat64(), widest)))
	w.jobs = append(w.jobs, e)
}

func (w *Workload) String() string {
	return fmt.Sprintf("%v, store latency %v, %s arrivals of %d jobs, of which %v take %v (own type: %v)",
		&w.Incident, w.StoreLatency, w.Arrivals, len(w.jobs), w.LongShare, w.LongTime, w.HasLongType)
}
