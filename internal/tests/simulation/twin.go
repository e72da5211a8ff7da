package simulation

import (
	"context"
	"math"
	"math/rand/v2"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
)

// The runtime has many special modes: it yields limits, opens circuits, serves keys round-robin and isolates suspected
// poison messages. Each mode must end once its cause is gone. To test that, this file generates short incidents, so
// that the group can be compared a few minutes later with a twin that had the same events but no incident.

const (
	// recoveryTime is how long a service gets to work off its backlog and return to normal.
	recoveryTime = 5 * time.Minute
	// aftermathTime is how long the service is then measured.
	aftermathTime = 2 * time.Minute
)

var orderings = []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey, rheo.OrderingPartition}

// GenerateShort returns a busy service with an incident of up to a minute. Consecutive seeds cover every combination of
// limit, ordering and mishap, because their counts are coprime.
func GenerateShort(seed uint64) Incident {
	random := rand.New(rand.NewPCG(seed, 3))
	in := drawBusyService(seed, random)
	from := drawDuration(random, 10*time.Second, 40*time.Second)
	until := from + drawDuration(random, 10*time.Second, time.Minute)
	shortMishaps[seed%uint64(len(shortMishaps))](&in, random, Period{From: from, Until: until})
	in.Duration = until + recoveryTime + aftermathTime
	return in
}

// drawBusyService returns a healthy service whose handlers are 60% utilized, so that it needs most of its processes.
func drawBusyService(seed uint64, random *rand.Rand) Incident {
	const load = 0.6
	in := Incident{
		Seed:        seed,
		Traffic:     Traffic{PerSecond: drawFloat(random, 2, 6), Keys: drawOne(random, 100, 1000), Types: 3},
		Spread:      drawOne(random, 0, 0.3),
		Processes:   drawOne(random, 1, 2, 3, 3, 4, 4, 8),
		Concurrency: drawOne(random, 1, 2, 4),
		Partitions:  drawOne(random, 1, 4),
	}
	in.Config.Ordering = orderings[seed%3]
	if in.Config.Ordering == rheo.OrderingPartition {
		in.Partitions = 4 * in.Handlers()
	}
	handledPerSecond := in.Traffic.PerSecond
	in.CallTime = toDuration(load * float64(in.Handlers()) / handledPerSecond)

	switch seed % 5 {
	case 0, 1:
		in.Config.Rate = rheo.Rate{Events: int(math.Ceil(3 * handledPerSecond)), Per: time.Second}
	case 2:
		in.Config.MaxConcurrent = in.Handlers()
		in.Concurrency *= 2
	case 3:
		in.Config.RatePerKey = rheo.Rate{Events: 1, Per: time.Second}
	}
	if in.Config.Ordering == rheo.OrderingNone && random.IntN(3) == 0 {
		in.Config.MaxPerKey = 2
	}
	if random.IntN(3) == 0 {
		in.Config.Filter.Types = []string{typeName(0)}
		in.Traffic.PerSecond *= float64(in.Traffic.Types)
	}
	return in
}

func typeName(number int) string { return "type-" + strconv.Itoa(number) }

var shortMishaps = []func(*Incident, *rand.Rand, Period){
	func(in *Incident, _ *rand.Rand, p Period) { // the handler's downstream service refuses all calls
		in.Troubles = []Trouble{{Scope: Everything, From: p.From, Until: p.Until, CallTime: min(in.CallTime, time.Second)}}
	},
	func(in *Incident, random *rand.Rand, p Period) { // one process is broken
		callTime := drawDuration(random, time.Millisecond, 10*time.Second)
		in.Troubles = []Trouble{{Scope: Process, From: p.From, Until: p.Until, CallTime: callTime}}
	},
	func(in *Incident, random *rand.Rand, p Period) { // some or all calls hang, or are only slow
		in.Troubles = []Trouble{{
			Scope: drawOne(random, Everything, Keys, Types, Payloads), Share: drawFloat(random, 0.1, 0.7),
			From: p.From, Until: p.Until, CallTime: drawDuration(random, 5*time.Second, 30*time.Second),
			Succeeds: random.IntN(2) == 0,
		}}
	},
	func(in *Incident, random *rand.Rand, p Period) { // the store is down or slow
		if random.IntN(2) == 0 {
			in.StoreOutage = p
			return
		}
		in.SlowStoreAt = p.From
		in.SlowStoreUntil = p.Until
		in.StoreLatency = drawDuration(random, 200*time.Millisecond, 5*time.Second)
	},
	func(in *Incident, random *rand.Rand, p Period) { // killed processes turn their events into suspects
		for range 2 * in.Processes {
			at := drawDuration(random, p.From, p.Until)
			in.Restarts = append(in.Restarts, Restart{At: at, Process: random.IntN(in.Processes), IsKill: true})
		}
	},
	func(in *Incident, random *rand.Rand, p Period) { // the group or a key is paused or throttled
		in.Pause = Pause{From: p.From, Until: p.Until, IsOfKey: random.IntN(3) == 0, IsThrottle: random.IntN(2) == 0}
	},
	func(in *Incident, random *rand.Rand, p Period) { // most calls fail, but not all
		in.Troubles = []Trouble{{
			Scope: Calls, Share: drawFloat(random, 0.5, 0.95),
			From: p.From, Until: p.Until, CallTime: min(in.CallTime, time.Second),
		}}
	},
}

// Twin returns the same service with the same events, but without the incident.
func (in *Incident) Twin() Incident {
	twin := *in
	twin.Troubles = nil
	twin.Restarts = nil
	twin.Operation = Operation{}
	return twin
}

// Aftermath describes the last two minutes of a service.
type Aftermath struct {
	Finished []int // events finished per process
	Fetches  int
	MeanWait time.Duration // from append to call, for the events appended in these minutes
	// At the end:
	Unfinished, Retrying, DeadLetters int64
	OpenCircuits                      int
}

// MeasureAftermath plays the incident for its Duration, and describes the last two minutes.
func MeasureAftermath(t *testing.T, incident Incident) (after Aftermath) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, &incident, Options{})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		group := s.startService(ctx)
		from := incident.Duration - aftermathTime
		var fetchesBefore int64
		s.running.Go(func() {
			s.failOn(sleep(ctx, from))
			fetchesBefore = s.fetches.Load()
		})
		s.appendEvents(ctx, group.Stream())
		info, err := group.Info(ctx)
		s.failOn(err)
		cancel()
		s.running.Wait()

		after = s.describeCallsSince(from)
		after.Fetches = int(s.fetches.Load() - fetchesBefore)
		after.Unfinished = info.Unfinished
		after.Retrying = info.Retrying - info.Behind
		after.DeadLetters = info.DeadLetters
		after.OpenCircuits = len(info.Holds)
		_ = sleep(t.Context(), time.Minute) // let the consumers' last timers fire
	})
	return after
}

func (s *service) describeCallsSince(from time.Duration) Aftermath {
	after := Aftermath{Finished: make([]int, s.incident.Processes)}
	var waits time.Duration
	arrived := 0
	for _, e := range s.events {
		if !e.IsDone || e.Began < from {
			continue
		}
		after.Finished[e.process]++
		if e.Appended >= from {
			arrived++
			waits += e.Began - e.Appended
		}
	}
	after.MeanWait = waits / time.Duration(max(arrived, 1))
	return after
}

// GenerateFlaky returns a healthy service with a backlog, whose calls fail occasionally, as they do when transactions
// conflict. It has few keys, so that retry delays add up in an ordered group.
func GenerateFlaky(seed uint64) Incident {
	random := rand.New(rand.NewPCG(seed, 4))
	in := Incident{
		Seed:        seed,
		Duration:    time.Nanosecond, // no traffic after the import
		Traffic:     Traffic{PerSecond: 1, Keys: drawOne(random, 1, 3, 3, 30), Types: 3},
		CallTime:    drawDuration(random, 2*time.Millisecond, 200*time.Millisecond),
		Processes:   drawOne(random, 1, 1, 1, 2, 4),
		Concurrency: drawOne(random, 1, 4, 10),
		Partitions:  drawOne(random, 1, 4),
		Operation:   Operation{Import: 600},
	}
	in.Config.Ordering = orderings[seed%3]
	in.Config.MinRetryDelay = drawOne(random, 100*time.Millisecond, 100*time.Millisecond, time.Second)
	in.Config.MaxRetryDelay = in.Config.MinRetryDelay // otherwise the unluckiest event would decide the result
	switch seed % 5 {
	case 0:
		in.Config.Rate = rheo.Rate{Events: drawOne(random, 10, 100), Per: time.Second}
	case 1:
		in.Config.MaxConcurrent = drawOne(random, 1, 3, 10)
	case 2:
		in.Config.RatePerKey = rheo.Rate{Events: drawOne(random, 10, 100), Per: time.Second}
	}
	if random.IntN(3) == 0 {
		in.Config.Filter.Types = []string{typeName(0)}
		in.Import *= in.Traffic.Types
	}
	in.Troubles = []Trouble{{Scope: Calls, Share: drawFloat(random, 0.05, 0.3), Until: patience, CallTime: in.CallTime}}
	return in
}

// MeasureBacklog plays the incident, and returns the time at which the last successful call started.
func MeasureBacklog(t *testing.T, incident Incident) (took time.Duration) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, &incident, Options{})
		s.run(t.Context())
		for _, e := range s.events {
			took = max(took, e.Began)
		}
		_ = sleep(t.Context(), time.Minute) // let the consumers' last timers fire
	})
	return took
}
