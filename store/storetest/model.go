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

// The model looks for bugs that no hand-written case anticipates. It tracks each event's state in plain maps, applies
// the same random calls to itself and to the store, and compares the results. This file defines its state, and the
// model_*.go files define its steps.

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

type eventState int

const (
	waiting eventState = iota // waiting for its next attempt
	leased                    // the lease may have expired
	finished
	dead
)

// modelEvent is a group's state for an event that it has reached.
type modelEvent struct {
	state   eventState
	failed  int       // number of failed attempts
	at      time.Time // the next attempt if waiting, or the lease's expiry if leased
	reason  string    // from the last retry or rejection
	expired bool      // a lease has expired since reason was set, so the store may have changed it
	lease   store.Lease
	strikes int // see strikes.go; excludes an expired lease that no fetch has noticed yet
	// A fetch that finds a suspected poison message ends its expired lease and hides it until hiddenUntil. unsure means
	// that the model can't tell whether a fetch has done so.
	hiddenUntil time.Time
	unsure      bool
}

func (e *modelEvent) isOpen() bool { return e.state == waiting || e.state == leased }

func (e *modelEvent) isInFlight(now time.Time) bool { return e.state == leased && now.Before(e.at) }

type modelPartition struct {
	cursor int64 // highest sequence that the group has reached
	events map[int64]*modelEvent
	// ahead lists, in ascending order, events that were erased while waiting for their first attempt, as after a
	// replay. A store may count them as unfinished until a fetch skips them.
	ahead []int64
	// takesTurns is set once more than mostInOrder events are pending. The store may then have moved them into per-key
	// queues, which it serves round-robin with new events instead of in log order.
	takesTurns bool
}

// mostInOrder is the number of pending events up to which a store must deliver a partition in log order.
const mostInOrder = 64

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

type modelGroup struct {
	name        string
	config      rheo.GroupConfig
	ordered     bool
	keyed       bool // OrderingKey
	maxAttempts int
	partitions  []*modelPartition
	deliveries  []*rheo.Delivery   // every delivery so far, including lost leases
	fetches     [][]*rheo.Delivery // the same deliveries, grouped by fetch
}

// validFor returns d's event if d still holds its lease, and nil otherwise.
func (g *modelGroup) validFor(d *rheo.Delivery) *modelEvent {
	e := g.partitions[d.Partition].events[d.Sequence]
	if e == nil || e.state != leased || e.lease.ID != d.Lease.ID {
		return nil
	}
	return e
}

type model struct {
	*subject
	rng      *rand.Rand
	logs     []modelLog
	groups   []*modelGroup
	leaseIDs map[string]bool // every lease ID seen so far
}

const modelPartitions = 3

func runModel(s *subject) { newModel(s).run(s.scaleCount(1200)) }

// runWaitingModel starts with enough delayed events that a store may switch to its structure for many waiting events.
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
			g.validFor(d).applySettlement(releases[i], m.clock.Now())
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
