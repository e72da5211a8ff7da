package storetest

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Cases check what somebody has thought of. The model finds the rest: it keeps the state of each event in plain maps,
// makes thousands of random calls on both the store and itself, and compares the results. This file has its state. The
// files model_NAME.go have its steps.

// RunModel makes random calls and checks their results. It first makes one call at a time, comparing each result
// with a simple model of a stream and its groups. It then makes concurrent calls from several goroutines, and
// checks that some sequential order of the calls explains all their results.
//
// Each test logs its seed. To reproduce a run, set the environment variable named by [SeedVariable], but note that
// goroutine scheduling still varies.
func RunModel(t *testing.T, c Config) {
	t.Helper()
	for _, m := range []struct {
		name string
		run  func(*subject)
	}{{"one at a time", runModel}, {"many waiting", runWaitingModel}, {"concurrent", runWorkload}} {
		t.Run(m.name, func(t *testing.T) {
			if !c.Serial {
				t.Parallel()
			}
			s := openSubject(t, c)
			defer s.recoverPanic()
			m.run(s)
		})
	}
}

// eventState is the progress of a group on one event.
type eventState int

const (
	waiting  eventState = iota // for the next attempt
	leased                     // by a consumer, whose lease may have expired
	finished                   // for good
	dead
)

// modelEvent is an event as a group sees it, after it was delivered or replayed.
type modelEvent struct {
	state   eventState
	failed  int       // attempts
	at      time.Time // waiting: the time of the next attempt; leased: the end of the lease
	reason  string    // of the last retry or reject
	expired bool      // a lease has expired since then, which may have changed the reason
	lease   store.Lease
	strikes int // without that of a lease that has expired and that no fetch has found yet
	// The last fetch that has found this suspect hides it until then. If unsure is true, nobody knows whether the fetch has found
	// it: it may be visible, and its lease may still be valid.
	hiddenUntil time.Time
	unsure      bool
}

func (e *modelEvent) isOpen() bool { return e.state == waiting || e.state == leased }

func (e *modelEvent) isInFlight(now time.Time) bool { return e.state == leased && now.Before(e.at) }

// modelPartition is the progress of a group in one partition.
type modelPartition struct {
	cursor int64 // the highest sequence that the group has had
	events map[int64]*modelEvent
	// Erased events that a replay had made new again, ascending. A store may count them as unfinished until a fetch passes them.
	ahead []int64
	// So many events have waited that a store may have parked some. Then keys and new events take turns.
	takesTurns bool
}

// mostInOrder is how many events can wait in a partition before a store may park them.
const mostInOrder = 64

// openSequences returns the sequences of the events that are not finished, ascending.
func (p *modelPartition) openSequences() []int64 {
	var open []int64
	for sequence, e := range p.events {
		if e.isOpen() {
			open = append(open, sequence)
		}
	}
	slices.Sort(open)
	return open
}

func (p *modelPartition) findFrontier() int64 {
	frontier := p.cursor
	for _, open := range [][]int64{p.openSequences(), p.ahead} {
		if len(open) > 0 {
			frontier = min(frontier, open[0]-1)
		}
	}
	return frontier
}

// modelGroup is the expected state of a group.
type modelGroup struct {
	name        string
	config      rheo.GroupConfig
	ordered     bool
	keyed       bool // the events of each key are in order
	maxAttempts int
	partitions  []*modelPartition
	deliveries  []*rheo.Delivery   // all that the store has returned, with valid and lost leases
	fetches     [][]*rheo.Delivery // the same, by fetch
}

// validFor returns the event for which the lease of the delivery is valid, or nil if the lease is lost.
func (g *modelGroup) validFor(d *rheo.Delivery) *modelEvent {
	e := g.partitions[d.Partition].events[d.Sequence]
	if e == nil || e.state != leased || e.lease.ID != d.Lease.ID {
		return nil
	}
	return e
}

// model is a stream with its groups.
type model struct {
	*subject
	rng      *rand.Rand
	logs     []modelLog
	groups   []*modelGroup
	leaseIDs map[string]bool // of all deliveries
}

const modelPartitions = 3

func runModel(s *subject) { newModel(s).run(s.scaleCount(1200)) }

// runWaitingModel begins with so many delayed events that a store may park them.
func runWaitingModel(s *subject) {
	const n = mostInOrder + 16
	m := newModel(s)
	m.fillPartition(0, n)
	m.logs[0].last += n
	for _, g := range m.groups[:2] {
		m.fetchSome(g, n, []int{0})
		releases := make([]store.Settlement, len(g.deliveries))
		for i, d := range g.deliveries {
			delay := time.Duration(m.rng.IntN(120))*time.Second + time.Second/4
			releases[i] = store.Settlement{Lease: d.Lease, Outcome: store.Release, Delay: delay}
			g.validFor(d).applySettlement(releases[i], m.clock.Now(), g.maxAttempts)
		}
		m.noError(errors.Join(m.settle(g.name, releases...)...))
	}
	m.groups = m.groups[:2]
	m.run(s.scaleCount(250))
}

func newModel(s *subject) *model {
	m := &model{subject: s, rng: s.newRandom(), logs: newModelLogs(), leaseIDs: make(map[string]bool)}
	s.keyed = true
	s.createStream(modelPartitions)
	m.appendSome()
	m.addGroup("plain", rheo.GroupConfig{MaxAttempts: 3, Ordering: rheo.OrderingNone})
	m.addGroup("keyed", rheo.GroupConfig{MaxAttempts: 3, Ordering: rheo.OrderingKey})
	m.addGroup("ordered", rheo.GroupConfig{MaxAttempts: 4, Ordering: rheo.OrderingPartition})
	m.addGroup("once", rheo.GroupConfig{MaxAttempts: 1, Ordering: rheo.OrderingNone, Start: rheo.End})
	return m
}

func (m *model) run(steps int) {
	for range steps {
		m.doStep()
	}
	for _, g := range m.groups {
		m.finishGroup(g)
	}
}

func (m *model) addGroup(name string, c rheo.GroupConfig) {
	m.Helper()
	m.createGroup(name, c)
	g := &modelGroup{name: name, config: c, maxAttempts: c.MaxAttempts}
	g.ordered = c.Ordering == rheo.OrderingPartition
	g.keyed = c.Ordering == rheo.OrderingKey
	g.resetProgress(m.logs)
	m.groups = append(m.groups, g)
}

func (m *model) doStep() {
	m.Helper()
	g := m.groups[m.rng.IntN(len(m.groups))]
	n := m.rng.IntN(104)
	switch {
	case n < 12:
		m.appendSome()
	case n < 35:
		m.fetchSome(g, 1+m.rng.IntN(8), m.choosePartitions())
	case n < 42:
		m.fetchSuspect(g, m.choosePartitions())
	case n < 65:
		m.settleSome(g)
	case n < 73:
		m.renewSome(g)
	case n < 92:
		m.clock.Advance(time.Duration(m.rng.IntN(10)) * time.Second)
	case n < 94:
		m.replaySome(g)
	case n < 98:
		m.repairSome(g)
	case n < 99:
		m.seekSomewhere(g)
	case n < 102:
		m.trimSome()
	case n < 103:
		m.eraseSome()
	case m.rng.IntN(8) > 0:
		m.replaceGroup(g)
	default:
		m.replaceStream()
	}
	m.checkGroup(g)
}
