package simulation

import (
	"math"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo"
)

// This file generates a wide range of services for testing alerts. About a third are healthy, and the rest get one or
// two mishaps that last until the end. operator.go plays them, and internal/tests/prometheustest compares their Causes
// with the names of findings in package diagnosis. Adding a random draw changes what every seed means, so run make
// alerts afterwards.

// Operation describes how a service is run. The zero value means long-running consumers that handle each event once.
type Operation struct {
	Steps         int           // how many times each event returns Continue
	FirstWait     time.Duration // each event is released once for this long
	DrainInterval time.Duration // a cron job drains the group this often, instead of long-running processes
	IsScheduled   bool          // the events are scheduled a second ahead
	EventAge      time.Duration // how old the timestamps are when they are appended
	Import        int           // the backlog at the start
	Pause         Pause

	StopAt     time.Duration // when all processes stop for good; 0 for never
	IsStopKill bool
	OverloadAt time.Duration // when events start arriving faster than they can be handled; 0 for never
	// From SlowStoreAt on, each fetch and settlement takes StoreLatency.
	SlowStoreAt, StoreLatency time.Duration
	SlowStoreUntil            time.Duration // 0 for until the end
	StoreOutage               Period        // when the consumers cannot reach the store
	SteadyAt                  time.Duration // no further mishap starts after this time
	Raise                     Raise
	// Causes lists the findings that would be a correct diagnosis. It is empty for a healthy service.
	Causes []string
}

// Period is a span of time since the start of the service.
type Period struct{ From, Until time.Duration }

// Raise doubles some limits while the service is running, as an operator would on Rheo's advice.
type Raise struct {
	At time.Duration // 0 for never
	Limits
}

// Limits selects the limits to raise. Handlers is the total Concurrency of all processes.
type Limits struct{ Handlers, MaxConcurrent, MaxPerKey, Rate bool }

// Pause suspends the group, or only its first key.
type Pause struct {
	From, Until time.Duration
	IsOfKey     bool
	IsThrottle  bool // requested by a handler rather than an operator
}

// GenerateOperation returns a random service, along with whatever goes wrong in it.
func GenerateOperation(seed uint64) Incident {
	random := rand.New(rand.NewPCG(seed, 2))
	in := Generate(seed)
	in.Troubles = nil
	in.Duration = 50 * time.Minute
	in.Traffic.PerSecond = min(in.Traffic.PerSecond, drawFloat(random, 0.2, 3))
	drawOne(random, shapes...)(&in, random)
	if random.IntN(3) == 0 {
		drawOne(random, habits...)(&in, random)
	}
	from := 2*in.DrainInterval + drawDuration(random, 2*time.Minute, 15*time.Minute)
	in.Duration = max(in.Duration, from+35*time.Minute)
	count := drawOne(random, 0, 0, 1, 1, 2)
	if mishap, ok := soleMishaps[seed%10]; ok {
		mishap(&in, random, from)
		count = 0
	}
	for range count {
		drawOne(random, mishaps...)(&in, random, from)
		from += drawDuration(random, time.Second, 3*time.Minute)
	}
	in.SteadyAt = max(from, in.Pause.From)
	if in.Pause.Until > 0 && len(in.Causes) > 0 {
		in.OverloadAt = 0 // the pause is a second cause of the backlog
	}
	return in
}

// Each shape turns the incident into a different kind of healthy service.
var shapes = []func(*Incident, *rand.Rand){
	func(*Incident, *rand.Rand) {},
	func(in *Incident, random *rand.Rand) { // a producer on a timer
		in.Traffic.Interval = drawDuration(random, time.Minute, 10*time.Minute)
		in.CallTime = min(in.longestCallTime(), 20*time.Second)
	},
	func(in *Incident, random *rand.Rand) { // rare events
		in.Traffic.PerSecond = drawFloat(random, 0.001, 0.05)
	},
	func(in *Incident, random *rand.Rand) { // long jobs, with an initial backlog
		in.setJobTime(drawDuration(random, time.Minute, 9*time.Minute))
		in.Import = random.IntN(40)
	},
	func(in *Incident, random *rand.Rand) { // multi-step jobs
		in.Steps = 5 + random.IntN(60)
		in.setJobTime(time.Duration(in.Steps+1) * 10 * time.Second)
		in.CallTime = 10 * time.Second
		in.Import = random.IntN(40)
	},
	func(in *Incident, random *rand.Rand) { // a long import
		in.Import = int(in.Traffic.PerSecond * drawFloat(random, 300, 3000))
		in.CallTime = min(in.longestCallTime(), 20*time.Second)
	},
	func(in *Incident, random *rand.Rand) { // a cron job
		in.DrainInterval = drawOne(random, time.Minute, 5*time.Minute, 5*time.Minute, 10*time.Minute)
		in.Processes = 1
		in.Restarts = nil
		in.CallTime = min(in.CallTime, in.longestCallTime()/2)
	},
	func(in *Incident, random *rand.Rand) { // every event is deferred once
		in.FirstWait = drawDuration(random, time.Minute, 40*time.Minute)
		in.Config = rheo.GroupConfig{Ordering: rheo.OrderingNone}
	},
	func(in *Incident, random *rand.Rand) { // a pause or a throttle
		from := drawDuration(random, time.Minute, 10*time.Minute)
		in.Pause = Pause{
			From: from, Until: from + drawDuration(random, 3*time.Minute, 35*time.Minute),
			IsOfKey: in.Traffic.Keys > 0 && random.IntN(2) == 0, IsThrottle: random.IntN(2) == 0,
		}
	},
}

// setJobTime thins out the traffic until jobs of length d keep the service at most 50% utilized.
func (in *Incident) setJobTime(d time.Duration) {
	in.Spread = 0
	in.Processes = min(in.Processes, 3)
	in.Restarts = nil
	in.Traffic.PerSecond *= min(1, float64(in.longestCallTime())/float64(d))
	in.CallTime = d
	in.Config.Rate = rheo.Rate{}
}

// habits are harmless variations that can be combined with any shape.
var habits = []func(*Incident, *rand.Rand){
	func(in *Incident, _ *rand.Rand) { in.IsScheduled = true },
	func(in *Incident, _ *rand.Rand) { in.EventAge = 2 * time.Hour },
	func(in *Incident, _ *rand.Rand) { in.Config.MaxConcurrent = in.Handlers() },
	func(in *Incident, _ *rand.Rand) { // occasional calls fail
		in.Troubles = append(in.Troubles, Trouble{Scope: Calls, Share: 0.02, Until: forever, CallTime: 10 * time.Millisecond})
	},
}

const forever = 1000 * time.Hour

func (in *Incident) addTrouble(t Trouble, causes ...string) {
	t.Until = forever
	in.Troubles = append([]Trouble{t}, in.Troubles...)
	in.Causes = append(in.Causes, causes...)
}

var mishaps = []func(*Incident, *rand.Rand, time.Duration){
	func(in *Incident, random *rand.Rand, from time.Duration) { // an outage
		in.addTrouble(Trouble{Scope: Everything, From: from, CallTime: drawDuration(random, time.Millisecond, time.Minute)}, "all_failing", "retrying")
	},
	func(in *Incident, _ *rand.Rand, from time.Duration) { // calls hang until HandlerTimeout
		in.addTrouble(Trouble{Scope: Everything, From: from, CallTime: forever}, "handlers_stuck", "old_event", "all_failing")
	},
	func(in *Incident, random *rand.Rand, from time.Duration) { // handlers keep deferring their events
		wait := drawOne(random, rheo.Release, rheo.Release, rheo.Throttle, rheo.ThrottleGroup) //nolint:gocritic // a repeat is a weight
		delay := drawDuration(random, 30*time.Second, 10*time.Minute)
		in.addTrouble(Trouble{Scope: Everything, From: from, Wait: delay, Outcome: wait(delay)}, "released", "throttled")
	},
	func(in *Incident, random *rand.Rand, from time.Duration) {
		in.StopAt = from
		in.IsStopKill = random.IntN(2) == 0
		in.Causes = append(in.Causes, "no_consumer")
	},
	func(in *Incident, random *rand.Rand, from time.Duration) { // some events fail
		trouble := Trouble{
			Scope: drawOne(random, Keys, Keys, Types, Payloads), Share: drawFloat(random, 0.003, 0.5),
			From: from, CallTime: drawDuration(random, time.Millisecond, 30*time.Second),
		}
		in.addTrouble(trouble, "some_failing", "retrying")
		if trouble.Scope == Types && in.Traffic.Types == 1 {
			in.Causes = append(in.Causes, "all_failing")
		}
	},
	func(in *Incident, random *rand.Rand, from time.Duration) {
		cause := "process_failing"
		if in.Processes == 1 {
			cause = "all_failing"
		}
		in.addTrouble(Trouble{Scope: Process, From: from, CallTime: drawDuration(random, time.Millisecond, 5*time.Second)}, cause)
	},
	slowDown,
	slowDown,
	func(in *Incident, random *rand.Rand, _ time.Duration) { // the rate is too low from the start
		perHour := 3600 * in.Traffic.PerSecond * float64(in.Steps+1) / drawFloat(random, 1.3, 4)
		in.Config.Rate = rheo.Rate{Events: int(math.Ceil(perHour)), Per: time.Hour}
		in.OverloadAt = time.Second
		in.Causes = append(in.Causes, "rate_limited", "falling_behind")
	},
}

// soleMishaps are chosen by the last digit of the seed, so that any ten consecutive seeds include both.
var soleMishaps = map[uint64]func(*Incident, *rand.Rand, time.Duration){1: rejectEvents, 4: slowStoreDown}

var errRejected = rheo.Reject(errTrouble)

// rejectEvents dead-letters all events, nearly all, or only a few.
func rejectEvents(in *Incident, random *rand.Rand, from time.Duration) {
	trouble := Trouble{
		Scope: Payloads, Share: drawOne(random, 1, 1, 0.99, 0.1), Outcome: errRejected,
		From: from, CallTime: min(in.CallTime, drawDuration(random, time.Millisecond, time.Second)),
	}
	in.addTrouble(trouble, "all_failing", "dead_letters")
}

// slowStoreDown usually also sets MaxConcurrent. That limit would be ample with a fast store, so the diagnosis must not
// blame it.
func slowStoreDown(in *Incident, random *rand.Rand, from time.Duration) {
	in.SlowStoreAt = from
	in.StoreLatency = drawDuration(random, 500*time.Millisecond, 5*time.Second)
	if random.IntN(3) > 0 {
		needed := in.Traffic.PerSecond * in.CallTime.Seconds() * float64(in.Steps+1)
		in.Config.MaxConcurrent = int(math.Ceil(4 * needed))
	}
	in.OverloadAt = from
	in.Causes = append(in.Causes, "store_slow")
}

// slowDown makes the calls too slow for the traffic, unless such calls would be close to timing out.
func slowDown(in *Incident, random *rand.Rand, from time.Duration) {
	callTime := toDuration(drawFloat(random, 1.3, 4) * float64(in.Handlers()) / in.Traffic.PerSecond / float64(in.Steps+1))
	if callTime > 9*time.Minute || in.DrainInterval > 0 && callTime > in.DrainInterval/4 {
		return
	}
	in.OverloadAt = from
	in.addTrouble(Trouble{Scope: Everything, From: from, CallTime: callTime, Succeeds: true}, "falling_behind", "concurrency_limited")
}
