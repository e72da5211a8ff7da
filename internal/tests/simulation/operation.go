package simulation

import (
	"math"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo"
)

// This file draws services of all shapes for the tests of alerts. About a third are healthy. The others get one or two
// mishaps, which last until the end. operator.go plays them, and internal/tests/prometheustest compares their Causes
// with the names of findings in package diagnosis. A new draw changes what each seed means, so run make alerts then.

// Operation says how a service is run, beyond consumers that handle each event once. The zero value is such a service.
type Operation struct {
	Steps         int           // how often each event returns Continue
	FirstWait     time.Duration // each event is released once for this long
	DrainInterval time.Duration // a job drains the group this often, in place of the processes
	IsScheduled   bool          // the events are scheduled a second ahead
	EventAge      time.Duration // of the timestamps at the append
	Import        int           // events that are there at the start
	Pause         Pause

	StopAt     time.Duration // all processes end, and no job starts any more; 0 for never
	IsStopKill bool
	OverloadAt time.Duration // from then on, more events arrive than the service can handle; 0 for never
	// From SlowStoreAt on, each fetch and settlement takes StoreLatency.
	SlowStoreAt, StoreLatency time.Duration
	SlowStoreUntil            time.Duration // 0 for until the end
	StoreOutage               Period        // during which the consumers cannot reach the store
	SteadyAt                  time.Duration // no further mishap starts after this time
	Raise                     Raise
	// Causes has the findings that would be a true explanation. It is empty for a healthy service.
	Causes []string
}

// Period is a span of time since the start of the service.
type Period struct{ From, Until time.Duration }

// Raise doubles some limits while the service is running, as an operator would on Rheo's advice.
type Raise struct {
	At time.Duration // 0 for never
	Limits
}

// Limits selects limits. Handlers is the Concurrency of all processes together.
type Limits struct{ Handlers, MaxConcurrent, MaxPerKey, Rate bool }

// Pause is a wait of the group or of its first key.
type Pause struct {
	From, Until time.Duration
	IsOfKey     bool
	IsThrottle  bool // handlers ask for it, and not an operator
}

// GenerateOperation draws a service, and what goes wrong in it.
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
		in.OverloadAt = 0 // the backlog has another reason, too
	}
	return in
}

// shapes make a healthy service of some kind.
var shapes = []func(*Incident, *rand.Rand){
	func(*Incident, *rand.Rand) {},
	func(in *Incident, random *rand.Rand) { // a producer on a timer
		in.Traffic.Interval = drawDuration(random, time.Minute, 10*time.Minute)
		in.CallTime = min(in.longestCallTime(), 20*time.Second)
	},
	func(in *Incident, random *rand.Rand) { // rare events
		in.Traffic.PerSecond = drawFloat(random, 0.001, 0.05)
	},
	func(in *Incident, random *rand.Rand) { // long jobs, of which some wait at the start
		in.setJobTime(drawDuration(random, time.Minute, 9*time.Minute))
		in.Import = random.IntN(40)
	},
	func(in *Incident, random *rand.Rand) { // jobs in steps
		in.Steps = 5 + random.IntN(60)
		in.setJobTime(time.Duration(in.Steps+1) * 10 * time.Second)
		in.CallTime = 10 * time.Second
		in.Import = random.IntN(40)
	},
	func(in *Incident, random *rand.Rand) { // an import that takes long
		in.Import = int(in.Traffic.PerSecond * drawFloat(random, 300, 3000))
		in.CallTime = min(in.longestCallTime(), 20*time.Second)
	},
	func(in *Incident, random *rand.Rand) { // a cron job
		in.DrainInterval = drawOne(random, time.Minute, 5*time.Minute, 5*time.Minute, 10*time.Minute)
		in.Processes = 1
		in.Restarts = nil
		in.CallTime = min(in.CallTime, in.longestCallTime()/2)
	},
	func(in *Incident, random *rand.Rand) { // each event waits for its time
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

// setJobTime makes the events so rare that the service is at most half busy with jobs of this length.
func (in *Incident) setJobTime(d time.Duration) {
	in.Spread = 0
	in.Processes = min(in.Processes, 3)
	in.Restarts = nil
	in.Traffic.PerSecond *= min(1, float64(in.longestCallTime())/float64(d))
	in.CallTime = d
	in.Config.Rate = rheo.Rate{}
}

// habits fit each shape.
var habits = []func(*Incident, *rand.Rand){
	func(in *Incident, _ *rand.Rand) { in.IsScheduled = true },
	func(in *Incident, _ *rand.Rand) { in.EventAge = 2 * time.Hour },
	func(in *Incident, _ *rand.Rand) { in.Config.MaxConcurrent = in.Handlers() },
	func(in *Incident, _ *rand.Rand) { // single calls fail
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
	func(in *Incident, _ *rand.Rand, from time.Duration) { // calls hang, until they fail by HandlerTimeout
		in.addTrouble(Trouble{Scope: Everything, From: from, CallTime: forever}, "handlers_stuck", "old_event", "all_failing")
	},
	func(in *Incident, random *rand.Rand, from time.Duration) { // handlers wait for something that never comes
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

// rejectEvents makes dead letters of all events, nearly all, or only a few.
func rejectEvents(in *Incident, random *rand.Rand, from time.Duration) {
	trouble := Trouble{
		Scope: Payloads, Share: drawOne(random, 1, 1, 0.99, 0.1), Outcome: errRejected,
		From: from, CallTime: min(in.CallTime, drawDuration(random, time.Millisecond, time.Second)),
	}
	in.addTrouble(trouble, "all_failing", "dead_letters")
}

// slowStoreDown often adds a limit that would be high enough with a quick store, and must not get the blame.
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

// slowDown makes the calls too slow for the traffic, if that is possible below the limit of a call.
func slowDown(in *Incident, random *rand.Rand, from time.Duration) {
	callTime := toDuration(drawFloat(random, 1.3, 4) * float64(in.Handlers()) / in.Traffic.PerSecond / float64(in.Steps+1))
	if callTime > 9*time.Minute || in.DrainInterval > 0 && callTime > in.DrainInterval/4 {
		return
	}
	in.OverloadAt = from
	in.addTrouble(Trouble{Scope: Everything, From: from, CallTime: callTime, Succeeds: true}, "falling_behind", "concurrency_limited")
}
