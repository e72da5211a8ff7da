package storetest

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// This file takes random steps in an ordered group, and checks two properties. A redrive leaves exactly the dead letters
// that a list of every event's state shows to be overtaken, and no event is ever delivered after a later one of its key
// or partition has been finished.

type redriveState int

const (
	stateUntouched redriveState = iota // not reached, waiting or skipped
	stateLeased
	stateFinished
	stateDead
	stateErased
)

type redriveEvent struct {
	rheo.Event
	state    redriveState
	delivery *rheo.Delivery // the latest one
}

type redriveModel struct {
	*subject
	rng      *rand.Rand
	ordering rheo.Ordering
	events   []*redriveEvent // in the order of their appends
}

func randomRedrives(ordering rheo.Ordering) func(*subject) {
	return func(s *subject) {
		s.createStream(2)
		s.createGroup("g", rheo.GroupConfig{Ordering: ordering, MaxAttempts: -1, Filter: rheo.Filter{Types: []string{"wanted"}}})
		m := &redriveModel{subject: s, rng: s.newRandom(), ordering: ordering}
		steps := []func(){m.appendOne, m.appendOne, m.fetchSome, m.fetchSome, m.settleOne, m.settleOne, m.settleOne, m.redriveSome}
		for i := range 300 {
			steps[m.rng.IntN(len(steps))]()
			if i%60 == 59 {
				m.eraseOne()
				s.clock.Advance(time.Minute)
			}
		}
	}
}

func (m *redriveModel) listIn(state redriveState) []*redriveEvent {
	return slices.DeleteFunc(slices.Clone(m.events), func(e *redriveEvent) bool { return e.state != state })
}

// listFollowers returns the later events that must be handled after e.
func (m *redriveModel) listFollowers(e *redriveEvent) []*redriveEvent {
	return slices.DeleteFunc(slices.Clone(m.events), func(other *redriveEvent) bool {
		isLater := other.Partition == e.Partition && other.Sequence > e.Sequence
		if m.ordering == rheo.OrderingPartition {
			return !isLater
		}
		mayShareKey := other.Key == e.Key || other.state == stateErased
		return !isLater || e.Key == "" || !mayShareKey
	})
}

func (m *redriveModel) isFollowedBy(e *redriveEvent, states ...redriveState) bool {
	return slices.ContainsFunc(m.listFollowers(e), func(other *redriveEvent) bool { return slices.Contains(states, other.state) })
}

func (m *redriveModel) appendOne() {
	keys := []string{"", "a", "b", "c", "d"}
	types := []string{"wanted", "wanted", "wanted"}
	if historyKeeper.has(m.subject) { // otherwise a redrive can't tell that the filter has always skipped a type
		types = append(types, "other")
	}
	stored := m.appendEvents(rheo.Event{
		ID: idAt(0, int64(len(m.events))), Key: keys[m.rng.IntN(len(keys))], Type: types[m.rng.IntN(len(types))],
	})
	m.events = append(m.events, &redriveEvent{Event: stored[0]})
}

func (m *redriveModel) fetchSome() {
	for _, d := range m.fetchEventsFor("g", 1+m.rng.IntN(3), time.Hour) {
		e := m.events[slices.IndexFunc(m.events, func(e *redriveEvent) bool { return e.ID == d.ID })]
		if m.isFollowedBy(e, stateFinished, stateLeased) {
			m.Fatalf("event %d of partition %d is delivered after a later one", e.Sequence, e.Partition)
		}
		e.state = stateLeased
		e.delivery = d
	}
}

// settleOne acts like a consumer, which handles the events in order, and releases those behind a failed one.
func (m *redriveModel) settleOne() {
	leased := m.listIn(stateLeased)
	if len(leased) == 0 {
		return
	}
	e := leased[0]
	switch m.rng.IntN(5) {
	case 0, 1:
		m.ack(e.delivery)
		e.state = stateFinished
	case 2, 3:
		m.reject("a bug", e.delivery)
		e.state = stateDead
	default:
		m.retry("a bug", time.Duration(m.rng.IntN(2))*time.Second, e.delivery)
		e.state = stateUntouched
		for _, follower := range m.listFollowers(e) {
			if follower.state == stateLeased {
				m.release(follower.delivery)
				follower.state = stateUntouched
			}
		}
	}
}

func (m *redriveModel) eraseOne() {
	finished := m.listIn(stateFinished)
	if len(finished) == 0 {
		return
	}
	e := finished[m.rng.IntN(len(finished))]
	m.eraseRanges(map[int][]store.Range{e.Partition: {{From: e.Sequence, To: e.Sequence}}})
	e.state = stateErased
}

// redriveSome also selects events that are not dead letters, which a redrive must ignore.
func (m *redriveModel) redriveSome() {
	var selected []rheo.DeadLetter
	var free []*redriveEvent
	left := 0
	for _, e := range m.events {
		if m.rng.IntN(3) == 0 {
			continue
		}
		selected = append(selected, rheo.DeadLetter{Event: rheo.Event{Partition: e.Partition, Sequence: e.Sequence}})
		switch {
		case e.state != stateDead:
		case m.isFollowedBy(e, stateLeased, stateFinished, stateErased):
			left++
		default:
			free = append(free, e)
		}
	}
	n, err := m.stream.Group("g").Redrive(m.Context(), selected...)
	equal(m.subject, "dead letters redriven", n, len(free))
	m.checkLeft(err, left)
	for _, e := range free {
		e.state = stateUntouched
	}
	var got, want []string
	for _, letter := range m.deadLetters("g") {
		got = append(got, letter.ID)
	}
	for _, e := range m.listIn(stateDead) {
		want = append(want, e.ID)
	}
	m.checkEachOnce("dead letters", got, want)
}
