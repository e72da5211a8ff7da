package simulation

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo"
)

// Incident describes a service and what goes wrong in it. All times are relative to the service's start.
type Incident struct {
	Seed     uint64
	Duration time.Duration // how long the traffic lasts
	Traffic  Traffic

	CallTime time.Duration // median duration of a normal handler call
	Spread   float64       // sigma of that duration's log-normal distribution

	Processes   int
	Concurrency int // per process
	Partitions  int // 0 for the default
	Config      rheo.GroupConfig

	Bursts   []Burst
	Tenants  []TenantImport
	Troubles []Trouble
	Restarts []Restart
	Operation

	jobs []Event // if set, the events to append instead of Traffic's
}

// Scope selects the handler calls that a trouble affects.
type Scope string

// The scopes.
const (
	Keys       Scope = "keys"
	OneKey     Scope = "key"
	Types      Scope = "types"
	Tenants    Scope = "tenants"  // the imports of the tenants that are down
	Payloads   Scope = "payloads" // individual events, on every attempt
	Calls      Scope = "calls"    // individual attempts
	Process    Scope = "process"  // process 0
	Everything Scope = "everything"
)

// Trouble makes some handler calls fail or run slowly.
type Trouble struct {
	Scope       Scope
	Share       float64 // the affected fraction of keys, types, payloads or calls
	Key         int     // for OneKey
	From, Until time.Duration
	CallTime    time.Duration
	Succeeds    bool // the calls are slow, but don't fail
	// If Outcome is set, the calls return it instead of a plain error. It is a rejection, or a release or throttle that
	// lasts for Wait.
	Outcome error
	Wait    time.Duration
}

// Restart replaces a process.
type Restart struct {
	At      time.Duration
	Process int
	IsKill  bool // the process dies abruptly, so its leases have to expire
}

// Generate returns a random incident with one trouble, in a service that would otherwise keep up.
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
	if seed%7 == 3 {
		in.addTenants(random)
	}
	return in
}

// addTenants moves the trouble to two tenants, whose imports surround that of a healthy one. Every event has its own
// key, so no key's circuit can tell the tenants apart.
func (in *Incident) addTenants(random *rand.Rand) {
	trouble := &in.Troubles[0]
	trouble.Scope = Tenants
	trouble.CallTime = drawDuration(random, time.Millisecond, 200*time.Millisecond)
	trouble.Succeeds = false
	in.Traffic.Keys = max(in.Traffic.Keys, 1000)
	for _, isDown := range []bool{true, false, true} {
		in.Tenants = append(in.Tenants, TenantImport{At: trouble.From, Events: int(drawFloat(random, 100, 1000)), IsDown: isDown})
	}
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
	if random.IntN(4) == 0 { // the calls fail fast
		trouble.CallTime = drawDuration(random, time.Millisecond, 200*time.Millisecond)
		return trouble
	}
	trouble.CallTime = drawDuration(random, 2*time.Second, 2*time.Minute)
	trouble.Succeeds = random.IntN(3) == 0
	return trouble
}

// Handlers returns how many calls can run at once.
func (in *Incident) Handlers() int { return in.Processes * in.Concurrency }

// longestCallTime returns the median call time at which the handlers, or the busiest key, would be 50% utilized.
func (in *Incident) longestCallTime() time.Duration {
	atOnce := float64(in.Handlers())
	limitsKeys := in.Config.Ordering == rheo.OrderingKey || in.Config.MaxPerKey > 0
	if limitsKeys && in.Traffic.Keys > 0 {
		atOnce = min(atOnce, 1/in.Traffic.largestShare())
	}
	mean := 0.5 * atOnce / in.Traffic.PerSecond
	return toDuration(mean / math.Exp(in.Spread*in.Spread/2))
}

// HandlersForTrouble returns how many handlers the affected events' first attempts occupy on average, which is their
// arrival rate times the duration of an affected call.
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

// isInScope reports whether an active trouble would affect the event's next call in the given process.
func (in *Incident) isInScope(trouble Trouble, e *Event, process int) bool {
	switch trouble.Scope {
	case Keys:
		if in.Traffic.Keys == 0 { // without keys, the customer is identified by the payload
			return e.payload < trouble.Share
		}
		return float64(e.Key) < trouble.Share*float64(in.Traffic.Keys)
	case OneKey:
		return e.Key == trouble.Key
	case Tenants:
		return e.isTenantDown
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
		"%d partitions, ordering %s, %d per key, %d at once, rate %v, rate per key %v, types %v, tenants %+v, troubles %+v, restarts %+v",
		in.Seed, in.Traffic, in.CallTime, in.Spread, in.Processes, in.Concurrency,
		in.Partitions, in.Config.Ordering, in.Config.MaxPerKey, in.Config.MaxConcurrent, in.Config.Rate, in.Config.RatePerKey,
		in.Config.Filter.Types, in.Tenants, in.Troubles, in.Restarts)
}

func drawOne[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// drawFloat samples a log-uniform distribution, so 1 to 10 is as likely as 10 to 100.
func drawFloat(random *rand.Rand, least, most float64) float64 {
	return least * math.Pow(most/least, random.Float64())
}

func drawDuration(random *rand.Rand, least, most time.Duration) time.Duration {
	return toDuration(drawFloat(random, least.Seconds(), most.Seconds()))
}

func toDuration(seconds float64) time.Duration {
	return time.Duration(seconds * float64(time.Second)).Round(time.Millisecond)
}
