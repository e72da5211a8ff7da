package chaostest_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
)

// The types of events say what happens when the group billing handles them. All except healthy are poison.
const (
	healthy = "healthy"
	fails   = "fails"
	panics  = "panics"
	rejects = "rejects"
	hangs   = "hangs" // until its context ends
	deaf    = "deaf"  // ignores the end of its context the first time, and fails later
	exits   = "exits" // ends the process
)

// plan says what goes wrong in a campaign.
type plan struct {
	seed   uint64
	events int
	poison map[int]string // the types of the events that are not healthy, by their number
	steps  []step         // ascending
	limits limits
	groups []string
	meet   bool // no handler returns before each process has an event
}

// mostProcesses is how many processes a campaign has by default, and how many its steps disturb. The file store allows only one.
const mostProcesses = 5

// step is something that happens after about so many events have been handled.
type step struct {
	after   int
	kind    string
	process int
	lasts   time.Duration // of an outage or a pause
}

// The kinds of steps.
const (
	killStep   = "kill"   // SIGKILL
	deployStep = "deploy" // SIGTERM, and then a new process
	pauseStep  = "pause"  // SIGSTOP, and SIGCONT when its leases have ended
	outageStep = "outage" // of a service that the handlers of the group billing need
)

// limits are shorter than the defaults, so that a campaign takes minutes and not hours.
type limits struct {
	group, search  rheo.GroupConfig // of billing, and of search at the start
	handlerTimeout time.Duration
	lease          time.Duration
}

func newLimits(events int) limits {
	const small = 5000
	l := limits{
		group: rheo.GroupConfig{Ordering: rheo.OrderingKey, MaxAttempts: 25, MinRetryDelay: 10 * time.Millisecond, MaxRetryDelay: time.Second},
		// Its attempts last for hours, so the failing customer has no dead letter unless a delay is cut short.
		search:         rheo.GroupConfig{Ordering: rheo.OrderingNone, MaxPerKey: maxPerKey, MinRetryDelay: 10 * time.Millisecond},
		handlerTimeout: 300 * time.Millisecond,
		lease:          2 * time.Second,
	}
	if events < small {
		l.group.MaxAttempts, l.group.MaxRetryDelay, l.handlerTimeout = 12, 100*time.Millisecond, 100*time.Millisecond
	}
	return l
}

// countRetryTime returns how long an event that fails is tried at least. Each delay may be a quarter shorter.
func (l *limits) countRetryTime() (sum time.Duration) {
	delay := l.group.MinRetryDelay
	for range l.group.MaxAttempts - 1 {
		sum += delay
		delay = min(2*delay, l.group.MaxRetryDelay)
	}
	return sum * 3 / 4
}

// newPlan returns the plan of a seed. It is always the same for the same number of events.
func newPlan(seed uint64, events int) *plan {
	rng := rand.New(rand.NewPCG(seed, 0))
	p := &plan{seed: seed, events: events, poison: make(map[int]string), limits: newLimits(events), groups: groups}
	for _, planted := range []struct {
		kind  string
		count int
	}{
		{fails, 2 + events/2000},
		{rejects, 2 + events/2000},
		{panics, 1 + events/5000},
		{hangs, 1 + events/10_000},
		{exits, min(events/1000, 1+events/12_500)}, // the smallest campaigns do not wait for suspects
		{deaf, events / 10_000},
	} {
		for n := planted.count; n > 0 && len(p.poison) < events; {
			if event := rng.IntN(events); p.poison[event] == "" {
				p.poison[event] = planted.kind
				n--
			}
		}
	}
	add := func(kind string, count int, lasts time.Duration) {
		for range count {
			after := events/20 + rng.IntN(max(1, events*8/10))
			p.steps = append(p.steps, step{after: after, kind: kind, process: rng.IntN(mostProcesses), lasts: lasts})
		}
	}
	add(killStep, 2+events/10_000, 0)
	add(deployStep, 2+events/10_000, 0)
	add(pauseStep, 1+events/20_000, p.limits.lease*3/2)
	outages := 1 + events/25_000
	add(outageStep, outages, p.limits.countRetryTime()*9/10/time.Duration(outages)) // an event may meet all of them
	slices.SortStableFunc(p.steps, func(a, b step) int { return cmp.Compare(a.after, b.after) })
	return p
}

// makePlan returns the plan of the campaign, as its bug needs it.
func (a *assignment) makePlan() *plan {
	p := newPlan(a.Seed, a.Events)
	if b, ok := bugs[a.Bug]; ok {
		p.steps, p.groups = nil, []string{cmp.Or(b.group, billing)}
		if b.configure != nil {
			b.configure(p)
		}
	}
	return p
}

func (p *plan) configOf(group string) *rheo.GroupConfig {
	if group == search {
		return &p.limits.search
	}
	return &p.limits.group
}

func (p *plan) typeOf(event int) string { return cmp.Or(p.poison[event], healthy) }

// keyOf returns the key of an event. Two customers send many in a row, and each other one has up to a hundred.
func (p *plan) keyOf(event int) string {
	switch tenth := event * 10 / p.events; {
	case !slices.Contains(p.groups, search):
	case tenth == 1:
		return failingCustomer
	case tenth == 3 || tenth == 4:
		return floodingCustomer
	}
	return fmt.Sprint("customer-", event*7919%max(1, p.events/100))
}

// String describes the plan in a few lines.
func (p *plan) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "SEED=%d EVENTS=%d, %d of them poison\n", p.seed, p.events, len(p.poison))
	for _, s := range p.steps {
		fmt.Fprintf(&text, "after %d events: %s", s.after, s.kind)
		if s.kind == outageStep {
			fmt.Fprintf(&text, " for %v\n", s.lasts.Round(time.Millisecond))
		} else {
			fmt.Fprintf(&text, " process %d\n", s.process)
		}
	}
	return text.String()
}
