package storetest

import (
	"time"

	"github.com/rheo-go/rheo/store"
)

// This file models poison message detection (see strikes.go). Expired leases add "strikes" to an event. At two it is a
// "suspect", which ordinary fetches report and then hide, and at ten it is dead-lettered.

// strikesAt returns the event's strikes, including those for a lease that has expired by now.
func (e *modelEvent) strikesAt(now time.Time) int {
	switch {
	case e.state != leased || now.Before(e.at):
		return e.strikes
	case e.lease.Alone:
		return e.strikes + 4
	}
	return e.strikes + 1
}

func (e *modelEvent) isSuspect(now time.Time) bool {
	return e.isOpen() && !e.isInFlight(now) && e.strikesAt(now) >= 2 && !e.isSpent(now)
}

// isSpent reports whether the event has so many strikes that the next fetch to find it must dead-letter it.
func (e *modelEvent) isSpent(now time.Time) bool { return e.state == leased && e.strikesAt(now) >= 10 }

// endLease updates the event as a fetch would on finding that its lease has expired.
func (e *modelEvent) endLease(now time.Time) {
	if e.state == leased {
		e.strikes = e.strikesAt(now)
		e.state = waiting
		e.at = now
		e.expired = true
	}
}

// fetchSuspect fetches with Alone set. The store must return exactly one event if the model has a suspect that is due.
func (m *model) fetchSuspect(g *modelGroup, partitions []int) int {
	m.Helper()
	first := make(map[int]*modelEvent) // first suspect in each partition
	var suspects []*modelEvent
	for _, p := range m.orAll(partitions) {
		f := m.findDue(g, p)
		if len(f.suspects) > 0 {
			first[p] = f.suspects[0]
		}
		for _, e := range g.partitions[p].events {
			if e.isSuspect(m.clock.Now()) {
				suspects = append(suspects, e)
			}
		}
	}
	duration := m.chooseLease()
	deliveries, report := m.fetchReport(g.name, store.FetchRequest{
		Max: 1 + m.rng.IntN(5), LeaseDuration: duration, Partitions: partitions, Alone: true,
	})
	m.recordDead(g, partitions, report.Dead)
	m.doubtExpired(g, partitions)
	if len(deliveries) != min(1, len(first)) {
		m.Fatalf("group %s: a fetch of a suspect returned %v, and %d partitions have one", g.name, deliveredIDs(deliveries), len(first))
	}
	for _, e := range suspects {
		// The fetch may have ended other suspects' expired leases too, and the store may then report them all again.
		e.unsure = true
	}
	for _, d := range deliveries {
		if e := first[d.Partition]; e == nil || e != g.partitions[d.Partition].events[d.Sequence] {
			m.Fatalf("group %s: a fetch of a suspect returned %s, which is not the first one of its partition", g.name, d.ID)
		}
		equal(m.subject, "lease of a suspect", d.Lease.Alone, true)
		m.recordDelivery(g, d, duration)
		g.fetches = append(g.fetches, deliveries)
	}
	return len(deliveries)
}

// recordDead checks the dead letters that a fetch has reported, and adds them to the model.
func (m *model) recordDead(g *modelGroup, partitions []int, reported []store.DeadRange) {
	m.Helper()
	asked := make(map[int]bool)
	for _, p := range m.orAll(partitions) {
		asked[p] = true
	}
	for _, r := range reported {
		for sequence := r.From; sequence <= r.To; sequence++ {
			e := g.partitions[r.Partition].events[sequence]
			if e == nil || !asked[r.Partition] || !e.isSpent(m.clock.Now()) || e.failed != r.Attempts || r.Reason == "" {
				m.Fatalf("group %s: a fetch has reported a wrong dead letter: %+v", g.name, r)
			}
			e.state = dead
			e.expired = true
		}
	}
}

// checkNoneSpent checks that no event is still waiting to be dead-lettered. Call it only after an empty fetch, which
// must have examined every event.
func (m *model) checkNoneSpent(g *modelGroup, partitions []int) {
	m.Helper()
	for _, p := range m.orAll(partitions) {
		for _, sequence := range g.partitions[p].openSequences() {
			if g.partitions[p].events[sequence].isSpent(m.clock.Now()) {
				m.Fatalf("group %s: event %s has ten strikes, but the fetch made no dead letter of it", g.name, idAt(p, sequence))
			}
		}
	}
}

// recordSuspects checks reported, a fetch's SuspectDue flag, and hides the suspects if it is set. all is true if the
// fetch must have examined every event.
func (m *model) recordSuspects(g *modelGroup, suspects []*modelEvent, reported, all bool) {
	m.Helper()
	now := m.clock.Now()
	surelyVisible := func(e *modelEvent) bool { return now.After(e.hiddenUntil) }
	mayBeVisible := func(e *modelEvent) bool { return e.unsure || !now.Before(e.hiddenUntil) }
	must := false
	may := false
	for _, e := range suspects {
		must = must || all && surelyVisible(e)
		may = may || mayBeVisible(e)
	}
	if reported && !may || !reported && must {
		m.Fatalf("group %s: a fetch has reported suspects: %v, but the model has %d, visible: %v", g.name, reported, len(suspects), must)
	}
	for _, e := range suspects {
		// A store may hide all of a partition's suspects until one shared deadline, so a report can extend it for those
		// already hidden.
		if reported {
			e.unsure = !all || !surelyVisible(e)
			e.hiddenUntil = now.Add(30 * time.Second)
		}
		if all {
			e.endLease(now)
		}
	}
}
