package storetest

import (
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A store has some freedom in what a fetch returns, so the model cannot predict the exact result. Instead, it computes
// which events are due, and checks that the fetch returned only those, in a permitted order.

// findable lists, in sequence order, the due events and the suspected poison messages (see strikes.go) that an ordinary
// fetch can find in a partition.
type findable struct {
	due      []int64
	suspects []*modelEvent
	behind   []*modelEvent // suspects blocked by an earlier event; a store may hide them too
}

func (m *model) findDue(g *modelGroup, p int) (f findable) {
	now := m.clock.Now()
	part := g.partitions[p]
	open := part.openSequences()
	part.takesTurns = !g.ordered && (len(open) > mostInOrder || part.takesTurns && len(open) > 0)
	if g.ordered && slices.ContainsFunc(open, func(sequence int64) bool { return part.events[sequence].isInFlight(now) }) {
		return f
	}
	blocked := false
	if g.keyed {
		return m.findDueByKey(g, p, open)
	}
	for _, sequence := range open {
		e := part.events[sequence]
		switch {
		case e.isInFlight(now), e.isSpent(now):
			continue
		case e.isSuspect(now) && (blocked || g.ordered && len(f.due) > 0):
			f.behind = append(f.behind, e)
		case e.isSuspect(now):
			f.suspects = append(f.suspects, e)
		case e.state == leased || !now.Before(e.at):
			if !blocked {
				f.due = append(f.due, sequence)
			}
			continue
		}
		blocked = g.ordered // later events must wait for this one
	}
	for sequence := part.cursor + 1; sequence <= m.logs[p].last && !blocked; sequence++ {
		if m.logs[p].has(sequence) {
			f.due = append(f.due, sequence)
		}
	}
	return f
}

func (m *model) findDueByKey(g *modelGroup, p int, open []int64) (f findable) {
	now := m.clock.Now()
	part := g.partitions[p]
	held := make(map[string]bool) // keys whose events must wait
	for _, sequence := range open {
		if part.events[sequence].isInFlight(now) {
			held[keyAt(sequence)] = true
		}
	}
	held[""] = false
	dueKeys := make(map[string]bool)
	for _, sequence := range open {
		e := part.events[sequence]
		key := keyAt(sequence)
		switch {
		case e.isInFlight(now), e.isSpent(now) && !held[key]:
			continue
		case e.isSuspect(now) && (held[key] || dueKeys[key]):
			f.behind = append(f.behind, e)
		case e.isSuspect(now):
			f.suspects = append(f.suspects, e)
		case held[key]:
		case e.state == leased || !now.Before(e.at):
			f.due = append(f.due, sequence)
			dueKeys[key] = key != ""
			continue
		}
		held[key] = key != ""
	}
	for sequence := part.cursor + 1; sequence <= m.logs[p].last; sequence++ {
		if m.logs[p].has(sequence) && !held[keyAt(sequence)] {
			f.due = append(f.due, sequence)
		}
	}
	return f
}

// chooseLease returns a random lease duration. The extra half second keeps a lease from expiring exactly on a clock
// step.
func (m *model) chooseLease() time.Duration {
	return time.Duration(5+m.rng.IntN(40))*time.Second + time.Second/2
}

// fetchSome fetches and checks up to n events, and returns how many it got. Because one fetch may return fewer events
// than requested, it continues until it has n or nothing is due.
func (m *model) fetchSome(g *modelGroup, n int, partitions []int) int {
	m.Helper()
	duration := m.chooseLease()
	due := make(map[int][]int64)
	var suspects, behind []*modelEvent
	for _, p := range m.orAll(partitions) {
		f := m.findDue(g, p)
		if len(f.due) > 0 {
			due[p] = f.due
		}
		suspects = append(suspects, f.suspects...)
		behind = append(behind, f.behind...)
	}
	left := n
	suspectDue := false
	leavesNothing := false
	for left > 0 {
		deliveries, report := m.fetchReport(g.name, store.FetchRequest{Max: left, LeaseDuration: duration, Partitions: partitions})
		if leavesNothing && len(deliveries) > 0 {
			m.Fatalf("group %s: a fetch has reported LeavesNothing, but the next one returned %v", g.name, sequencesOf(deliveries))
		}
		leavesNothing = report.LeavesNothing
		m.recordDead(g, partitions, report.Dead)
		m.doubtExpired(g, partitions)
		suspectDue = suspectDue || report.SuspectDue
		if len(deliveries) == 0 {
			if report.Skipped > 0 {
				continue
			}
			break
		}
		left -= len(deliveries)
		m.recordFetch(g, deliveries, due, duration)
		if g.keyed {
			removeKeys(due, deliveries)
		}
	}
	if (left > 0 || leavesNothing) && len(due) > 0 {
		m.Fatalf("group %s: a fetch returned or left nothing, but these events are due: %v", g.name, due)
	}
	m.recordSuspects(g, suspects, suspectDue, left > 0 && (!g.ordered || left == n))
	for _, e := range behind {
		if suspectDue {
			e.unsure = true
			e.hiddenUntil = m.clock.Now().Add(30 * time.Second)
		}
	}
	if left > 0 && !g.ordered {
		m.checkNoneSpent(g, partitions)
	}
	return n - left
}

// doubtExpired marks expired leases in an ordered group as unsure, because a fetch may have ended them without
// redelivering their events.
func (m *model) doubtExpired(g *modelGroup, partitions []int) {
	for _, p := range m.orAll(partitions) {
		for sequence, e := range g.partitions[p].events {
			waitsForOthers := g.keyed && keyAt(sequence) != "" || g.ordered && e.isSuspect(m.clock.Now())
			if waitsForOthers && e.state == leased && !e.isInFlight(m.clock.Now()) {
				e.unsure = true
			}
		}
	}
}

// removeKeys removes from due every event that shares a key with one of the deliveries.
func removeKeys(due map[int][]int64, deliveries []*rheo.Delivery) {
	for _, d := range deliveries {
		due[d.Partition] = slices.DeleteFunc(due[d.Partition], func(sequence int64) bool { return d.Key != "" && keyAt(sequence) == d.Key })
		if len(due[d.Partition]) == 0 {
			delete(due, d.Partition)
		}
	}
}

// recordFetch checks that one fetch's deliveries were due, and removes them from due.
func (m *model) recordFetch(g *modelGroup, deliveries []*rheo.Delivery, due map[int][]int64, duration time.Duration) {
	m.Helper()
	for _, d := range deliveries {
		sequences := due[d.Partition]
		i := slices.Index(sequences, d.Sequence)
		if i < 0 || !g.mayOvertake(d, sequences[:i]) {
			m.Fatalf("group %s: a fetch returned %v of partition %d, but these are due: %v", g.name, sequencesOf(deliveries), d.Partition, sequences)
		}
		due[d.Partition] = slices.Delete(sequences, i, i+1)
		equal(m.subject, "lease of an event for which nobody has asked alone", d.Lease.Alone, false)
		m.recordDelivery(g, d, duration)
	}
	for _, d := range deliveries {
		if g.ordered || len(due[d.Partition]) == 0 { // an ordered partition allows only one batch in flight
			delete(due, d.Partition)
		}
	}
	g.fetches = append(g.fetches, deliveries)
}

// mayOvertake reports whether d may be delivered ahead of the given earlier events, which are also due.
func (g *modelGroup) mayOvertake(d *rheo.Delivery, earlier []int64) bool {
	part := g.partitions[d.Partition]
	return !slices.ContainsFunc(earlier, func(sequence int64) bool {
		switch {
		case !part.takesTurns:
			return true
		case g.keyed && d.Key != "" && keyAt(sequence) == d.Key:
			return true
		}
		return !g.keyed && sequence > part.cursor // new events are delivered in log order
	})
}

// recordDelivery checks a delivery against the model, and marks its event as leased.
func (m *model) recordDelivery(g *modelGroup, d *rheo.Delivery, duration time.Duration) {
	m.Helper()
	what := fmt.Sprintf("group %s, event %s: ", g.name, d.ID)
	part := g.partitions[d.Partition]
	e := part.events[d.Sequence]
	if e == nil {
		e = &modelEvent{}
		part.events[d.Sequence] = e
	}
	for g.keyed && part.cursor < d.Sequence-1 {
		part.passEvent(part.cursor+1, &m.logs[d.Partition])
	}
	part.cursor = max(part.cursor, d.Sequence)
	e.endLease(m.clock.Now())
	equal(m.subject, what+"ID", d.ID, idAt(d.Partition, d.Sequence))
	equal(m.subject, what+"attempt", d.Attempt, e.failed+1)
	if d.LastError != e.reason && (!e.expired || d.LastError != "") {
		m.Fatalf("%sthe last error is %q, want %q", what, d.LastError, e.reason)
	}
	equal(m.subject, what+"lease ID used before", m.leaseIDs[d.Lease.ID], false)
	m.leaseIDs[d.Lease.ID] = true
	m.checkTime(what+"end of the lease", d.Lease.ExpiresAt, m.clock.Now().Add(duration))
	e.state = leased
	e.at = m.clock.Now().Add(duration)
	e.lease = d.Lease
	e.unsure = false
	e.hiddenUntil = time.Time{}
	g.deliveries = append(g.deliveries, d)
}
