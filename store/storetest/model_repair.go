package storetest

import (
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// repairSome applies a random repair action, either to random ranges or to all events.
func (m *model) repairSome(g *modelGroup) {
	m.Helper()
	var ranges map[int][]store.Range
	if m.rng.IntN(4) > 0 {
		ranges = make(map[int][]store.Range)
		for _, p := range m.orAll(m.choosePartitions()) {
			from := 1 + m.rng.Int64N(40)
			to := from + m.rng.Int64N(20)
			ranges[p] = []store.Range{{From: from, To: to}, {From: to + 2, To: to + 2 + m.rng.Int64N(20)}}[:1+m.rng.IntN(2)]
		}
	}
	selects := func(p int, sequence int64) bool { return ranges == nil || storeparts.InRanges(ranges[p], sequence) }
	action := []store.RepairAction{store.Redrive, store.Discard, store.RetryNow, store.GiveUp}[m.rng.IntN(4)]
	must, may := m.expectRepair(g, action, selects)
	got := m.repair(g.name, action, ranges)
	if action == store.GiveUp {
		may = m.recordGivenUp(g, selects) - must
		must += may
	}
	if got < must || got > must+may {
		m.Fatalf("group %s: %s of %+v has changed %d events, want %d to %d", g.name, action, ranges, got, must, must+may)
	}
}

// expectRepair applies the action to the model. It returns how many events the store must count as changed, and how
// many more it may count.
func (m *model) expectRepair(
	g *modelGroup, action store.RepairAction, selects func(partition int, sequence int64) bool,
) (must, may int64) {
	now := m.clock.Now()
	if action == store.Redrive {
		return m.reopenEvents(g, nil, func(p int, sequence int64, e *modelEvent) bool {
			return selects(p, sequence) && e != nil && e.state == dead
		}), 0
	}
	for p, part := range g.partitions {
		for sequence, e := range part.events {
			switch {
			case !selects(p, sequence):
			case action == store.Discard && e.state == dead:
				e.state = finished
				must++
			case action == store.GiveUp && e.state == waiting:
				must++
			case action == store.RetryNow && e.isOpen() && !e.isInFlight(now) && e.failed > 0:
				if e.state == waiting && now.Before(e.at) {
					e.at = now
					must++
				} else { // already due, but may count if hidden as a suspected poison message
					e.unsure = true
					may++
				}
			}
		}
	}
	return must, may
}

// recordGivenUp updates the model from the store's dead letters, and returns how many events were given up. The model
// can't predict them, because a store may or may not give up an event whose lease has expired.
func (m *model) recordGivenUp(g *modelGroup, selects func(partition int, sequence int64) bool) (n int64) {
	m.Helper()
	letters := make(map[string]bool)
	for _, letter := range m.deadLetters(g.name) {
		letters[letter.ID] = true
	}
	for p, part := range g.partitions {
		for _, sequence := range part.openSequences() {
			e := part.events[sequence]
			isDead := letters[idAt(p, sequence)]
			if wasWaiting := selects(p, sequence) && e.state == waiting; wasWaiting && !isDead ||
				isDead && (!selects(p, sequence) || e.isInFlight(m.clock.Now())) {
				m.Fatalf("group %s: event %s is a dead letter: %v", g.name, idAt(p, sequence), isDead)
			}
			if isDead {
				e.endLease(m.clock.Now())
				e.state = dead
				e.expired = e.expired || e.reason == ""
				n++
			}
		}
	}
	return n
}

func (m *model) checkPending(g *modelGroup) {
	m.Helper()
	now := m.clock.Now()
	pending := slices.DeleteFunc(m.readPendingPages(g.name, 1+m.rng.IntN(30)), func(e store.PendingEvent) bool {
		return slices.Contains(g.partitions[e.Partition].ahead, e.Sequence)
	})
	for p, part := range g.partitions {
		for _, sequence := range part.openSequences() {
			e := part.events[sequence]
			what := fmt.Sprintf("group %s, pending event %s: ", g.name, idAt(p, sequence))
			if len(pending) == 0 {
				m.Fatalf("%sit is missing", what)
			}
			got := pending[0]
			pending = pending[1:]
			want := store.PendingEvent{Partition: p, Sequence: sequence, Attempts: e.failed, LastError: e.reason}
			if e.isInFlight(now) {
				want.Consumer = "consumer"
			}
			if e.state == leased && !e.isInFlight(now) { // the store may already have ended the expired lease
				want.HasExpiredLease = got.HasExpiredLease
			}
			if now.Before(e.at) {
				want.Until = e.at
			}
			if e.expired && got.LastError == "" {
				want.LastError = ""
			}
			if !e.isSuspect(now) { // a suspected poison message may be hidden until later
				m.checkTime(what+"until", got.Until, want.Until)
			}
			got.Until = time.Time{}
			want.Until = time.Time{}
			equal(m.subject, what+"state", got, want)
		}
	}
	equal(m.subject, "other pending events of group "+g.name, len(pending), 0)
}
