package simulation

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo"
)

// Incident describes a service and what goes wrong in it. Its times count from the start of the service.
type Incident struct {
	Seed     uint64
	Duration time.Duration // of the traffic
	Traffic  Traffic

	CallTime time.Duration // the median of the calls without trouble
	Spread   float64       // of these calls: the sigma of a log-normal distribution

	Processes   int
	Concurrency int // of each process
	Partitions  int // 0 for the default
	Config      rheo.GroupConfig

	Troubles []Trouble
	Restarts []Restart
	Operation
}

// Scope says what the calls have in common that a trouble hits.
type Scope string

// The scopes.
const (
	Keys       Scope = "keys"
	Types      Scope = "types"
	Payloads   Scope = "payloads" // single events, at each attempt
	Calls      Scope = "calls"    // single attempts
	Process    Scope = "process"  // the first one
	Everything Scope = "everything"
)

// Trouble makes some calls fail or take long.
type Trouble struct {
	Scope       Scope
	Share       float64 // of the keys, types, payloads or calls
	From, Until time.Duration
	CallTime    time.Duration
	Succeeds    bool // the calls are only slow
	// Outcome is a rejection, or a release or throttle for Wait, which the calls return in place of an error.
	Outcome error
	Wait    time.Duration
}

// Restart replaces a process.
type Restart struct {
	At      time.Duration
	Process int
	IsKill  bool // the process loses the store at once, so its leases expire
}

// Generate draws an incident with one trouble. Without the trouble, the service would keep up.
func Generate(seed uint64) Incident {
	random := rand.New(rand.NewPCG(seed, 0))
	in := Incident{
		Seed:        seed,
		Traffic:     drawTraffic(random),
		Spread:      drawOne(random, 0, 0.5, 1),
		Processes:   drawOne(random, 1, 1, 2, 3, 3, 5, 20),
		Concurrency: drawOne(random, 1, 2, 4, 10, 10, 10, 30),
	}
	in.Config = drawConfig(random, in.Traffic)
	in.CallTime = min(drawDuration(random, 10*time.Millisecond, 3*time.Second), in.longestCallTime())

	trouble := drawTrouble(random)
	in.Troubles = []Trouble{trouble}
	in.Duration = trouble.Until + time.Minute
	for range drawOne(random, 0, 0, 1, 3) {
		in.Restarts = append(in.Restarts, Restart{
			At:      drawDuration(random, trouble.From, trouble.Until),
			Process: random.IntN(in.Processes),
			IsKill:  random.IntN(2) == 0,
		})
	}
	return in
}

func drawConfig(random *rand.Rand, traffic Traffic) rheo.GroupConfig {
	config := rheo.GroupConfig{Ordering: drawOne(random, rheo.OrderingNone, rheo.OrderingKey)}
	if config.Ordering == rheo.OrderingNone {
		config.MaxPerKey = drawOne(random, 0, 0, 0, 2)
	}
	if random.IntN(6) == 0 {
		config.Rate = rheo.Rate{Events: int(math.Ceil(traffic.PerSecond * drawFloat(random, 2, 10))), Per: time.Second}
	}
	return config
}

func drawTrouble(random *rand.Rand) Trouble {
	trouble := Trouble{
		Scope: drawOne(random, Keys, Keys, Keys, Keys, Types, Types, Payloads, Payloads, Calls, Process, Everything),
		Share: drawFloat(random, 0.003, 0.7),
		From:  drawDuration(random, 5*time.Second, 2*time.Minute),
	}
	trouble.Until = trouble.From + drawDuration(random, 6*time.Minute, 20*time.Minute)
	if random.IntN(4) == 0 { // a refusal
		trouble.CallTime = drawDuration(random, time.Millisecond, 200*time.Millisecond)
		return trouble
	}
	trouble.CallTime = drawDuration(random, 2*time.Second, 2*time.Minute)
	trouble.Succeeds = random.IntN(3) == 0
	return trouble
}

// Handlers returns how many calls can run at once.
func (in *Incident) Handlers() int { return in.Processes * in.Concurrency }

// longestCallTime returns the median call time with which the handlers, or the busiest key, would be half busy.
func (in *Incident) longestCallTime() time.Duration {
	atOnce := float64(in.Handlers())
	limitsKeys := in.Config.Ordering == rheo.OrderingKey || in.Config.MaxPerKey > 0
	if limitsKeys && in.Traffic.Keys > 0 {
		atOnce = min(atOnce, 1/in.Traffic.largestShare())
	}
	mean := 0.5 * atOnce / in.Traffic.PerSecond
	return toDuration(mean / math.Exp(in.Spread*in.Spread/2))
}

// HandlersForTrouble returns how many handlers the first attempts of the troubles occupy: events a second, times the
// share that is hit, times the time of such a call.
func (in *Incident) HandlersForTrouble() float64 {
	events := in.listEvents()
	var handlers float64
	for _, trouble := range in.Troubles {
		var hit float64
		for i, e := range events {
			if in.isInScope(trouble, e, i%in.Processes) {
				hit++
			}
		}
		handlers += hit / in.Duration.Seconds() * trouble.CallTime.Seconds()
	}
	return handlers
}

// isInScope reports whether the trouble, while it lasts, hits the next call for the event in this process.
func (in *Incident) isInScope(trouble Trouble, e *Event, process int) bool {
	switch trouble.Scope {
	case Keys:
		if in.Traffic.Keys == 0 { // the customer is only in the payload
			return e.payload < trouble.Share
		}
		return float64(e.Key) < trouble.Share*float64(in.Traffic.Keys)
	case Types:
		return float64(e.Type) < trouble.Share*float64(in.Traffic.Types)
	case Payloads:
		return e.payload < trouble.Share
	case Calls:
		return rand.New(rand.NewPCG(math.Float64bits(e.payload), uint64(e.Calls))).Float64() < trouble.Share
	case Process:
		return process == 0
	default:
		return true
	}
}

func (in *Incident) String() string {
	return fmt.Sprintf("seed %d: %+v, calls of %v (spread %v), %d processes with %d handlers, "+
		"%d partitions, ordering %s, %d per key, %d at once, rate %v, rate per key %v, types %v, troubles %+v, restarts %+v",
		in.Seed, in.Traffic, in.CallTime, in.Spread, in.Processes, in.Concurrency,
		in.Partitions, in.Config.Ordering, in.Config.MaxPerKey, in.Config.MaxConcurrent, in.Config.Rate, in.Config.RatePerKey,
		in.Config.Filter.Types, in.Troubles, in.Restarts)
}

func drawOne[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// drawFloat draws from a log-uniform distribution, so 1 to 10 is as likely as 10 to 100.
func drawFloat(random *rand.Rand, least, most float64) float64 {
	return least * math.Pow(most/least, random.Float64())
}

func drawDuration(random *rand.Rand, least, most time.Duration) time.Duration {
	return toDuration(drawFloat(random, least.Seconds(), most.Seconds()))
}

func toDuration(seconds float64) time.Duration {
	return time.Duration(seconds * float64(time.Second)).Round(time.Millisecond)
}
