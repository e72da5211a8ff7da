package storetest

import (
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// The steps that settle and renew choose among all deliveries so far, so they also exercise leases that were lost long
// ago.

func (m *model) appendSome() {
	m.Helper()
	p := m.rng.IntN(len(m.logs))
	n := 1 + m.rng.IntN(6)
	m.fillPartition(p, n)
	m.logs[p].last += int64(n)
}

// choosePartitions returns a random subset of the partitions, or nil for all of them.
func (m *model) choosePartitions() []int {
	if m.rng.IntN(2) == 0 {
		return nil
	}
	return m.rng.Perm(len(m.logs))[:1+m.rng.IntN(len(m.logs))]
}

func (m *model) orAll(partitions []int) []int {
	if len(partitions) > 0 {
		return partitions
	}
	all := make([]int, len(m.logs))
	for p := range all {
		all[p] = p
	}
	return all
}

// chooseDeliveries returns up to five random deliveries, favoring recent ones.
func (m *model) chooseDeliveries(g *modelGroup) []*rheo.Delivery {
	var chosen []*rheo.Delivery
	for range m.rng.IntN(6) {
		if len(g.deliveries) > 0 {
			back := min(m.rng.IntN(20), m.rng.IntN(len(g.deliveries)))
			chosen = append(chosen, g.deliveries[len(g.deliveries)-1-back])
		}
	}
	return chosen
}

// chooseFetch returns all or a contiguous part of one fetch's deliveries, favoring recent fetches.
func (m *model) chooseFetch(g *modelGroup) []*rheo.Delivery {
	back := min(m.rng.IntN(8), m.rng.IntN(len(g.fetches)))
	row := g.fetches[len(g.fetches)-1-back]
	if m.rng.IntN(3) == 0 {
		row = row[:1+m.rng.IntN(len(row))]
	}
	if m.rng.IntN(4) == 0 {
		row = row[m.rng.IntN(len(row)):]
	}
	return row
}

func (m *model) settleSome(g *modelGroup) {
	m.Helper()
	outcomes := []store.Outcome{
		store.Acknowledge, store.Acknowledge, store.Acknowledge, store.Acknowledge, store.Retry, store.Retry, store.Reject, store.Release,
	}
	deliveries := m.chooseDeliveries(g)
	if len(g.fetches) > 0 && m.rng.IntN(2) == 0 {
		deliveries = m.chooseFetch(g)
		outcomes = []store.Outcome{outcomes[m.rng.IntN(len(outcomes))]}
	}
	if len(deliveries) == 0 {
		return
	}
	batch := make([]store.Settlement, len(deliveries))
	for i, d := range deliveries {
		delay := time.Duration(m.rng.IntN(2)*m.rng.IntN(20)) * time.Second
		if delay > 0 {
			delay += time.Second / 4
		}
		if d.Lease.Alone { // a fetch with Alone set may ignore a short delay
			delay = 0
		}
		batch[i] = store.Settlement{
			Lease: d.Lease, Outcome: outcomes[m.rng.IntN(len(outcomes))], Delay: delay, Reason: fmt.Sprint("reason ", m.rng.IntN(10), i),
		}
		batch[i].Outcome = rejectIfLast(batch[i].Outcome, d.Attempt, g.maxAttempts)
	}
	for i, err := range m.settle(g.name, batch...) {
		if e := m.checkLeaseUse(g, deliveries[i], err); e != nil {
			e.applySettlement(batch[i], m.clock.Now())
		}
	}
}

// checkLeaseUse checks the result of a settlement or a renewal. It returns the event if the lease was valid.
func (m *model) checkLeaseUse(g *modelGroup, d *rheo.Delivery, err error) *modelEvent {
	m.Helper()
	e := g.validFor(d)
	if e != nil && e.unsure && err != nil {
		e.endLease(m.clock.Now())
		e = nil
	}
	if e == nil {
		m.checkError("using a lost lease", err, rheo.ErrStaleLease)
		return nil
	}
	if err != nil {
		m.Fatalf("group %s: the lease of %s is valid, but it was refused: %v", g.name, d.ID, err)
	}
	e.unsure = false
	e.hiddenUntil = time.Time{}
	return e
}

func (e *modelEvent) applySettlement(s store.Settlement, now time.Time) {
	switch s.Outcome {
	case store.Acknowledge:
		e.state = finished
	case store.Release:
		e.state = waiting
		e.at = now.Add(s.Delay)
	case store.Retry:
		e.state = waiting
		e.at = now.Add(s.Delay)
		e.reason = s.Reason
		e.expired = false
		e.failed++
		e.strikes = 0
	default:
		e.state = dead
		e.reason = s.Reason
		e.expired = false
		e.failed++
	}
}

func (m *model) renewSome(g *modelGroup) {
	m.Helper()
	deliveries := m.chooseDeliveries(g)
	if m.rng.IntN(2) == 0 { // as if the consumer had started handling other events too
		for i, d := range deliveries {
			together := *d
			together.Lease.Alone = false
			deliveries[i] = &together
		}
	}
	duration := time.Duration(1+m.rng.IntN(40))*time.Second + time.Second/2
	for i, err := range m.renew(g.name, duration, deliveries...) {
		if e := m.checkLeaseUse(g, deliveries[i], err); e != nil {
			e.at = m.clock.Now().Add(duration)
			e.lease.Alone = e.lease.Alone && deliveries[i].Lease.Alone
		}
	}
}

// replaySome replays either everything from a random sequence onward, or a few individual events.
func (m *model) replaySome(g *modelGroup) {
	m.Helper()
	var filter rheo.Filter
	var selects func(partition int, sequence int64) bool
	from := int64(1 + m.rng.IntN(60))
	if m.rng.IntN(2) == 0 {
		filter = sequencesFrom(from)
		selects = func(_ int, sequence int64) bool { return sequence >= from }
	} else {
		filter.IDs = m.chooseIDs()
		selects = func(p int, sequence int64) bool { return slices.Contains(filter.IDs, idAt(p, sequence)) }
	}
	partitions := m.choosePartitions()
	if len(partitions) > 0 {
		filter.Where = append(filter.Where, rheo.Condition{Field: "partition", Op: "in", Value: partitions})
	}
	want := m.reopenEvents(g, partitions, func(p int, sequence int64, e *modelEvent) bool {
		isDead := e != nil && e.state == dead
		return (m.logs[p].has(sequence) || m.isKeptOpen(p, sequence, e) || isDead) && selects(p, sequence)
	})
	equal(m.subject, fmt.Sprintf("events of group %s replayed by %+v", g.name, filter), m.replay(g.name, filter), want)
}

// reopenEvents resets the selected events to wait for a first attempt, and returns their number. selects receives nil
// for an event that the model has no state for, such as one that a seek skipped.
func (m *model) reopenEvents(g *modelGroup, partitions []int, selects func(partition int, sequence int64, e *modelEvent) bool) int64 {
	var n int64
	for _, p := range m.orAll(partitions) {
		part := g.partitions[p]
		for sequence := int64(1); sequence <= min(part.cursor, m.logs[p].last); sequence++ {
			if selects(p, sequence, part.events[sequence]) {
				part.events[sequence] = &modelEvent{at: m.clock.Now()}
				n++
			}
		}
	}
	return n
}

func (m *model) chooseIDs() []string {
	ids := []string{"unknown"}
	for range m.rng.IntN(8) {
		p := m.rng.IntN(len(m.logs))
		if m.logs[p].last > 0 {
			ids = append(ids, idAt(p, 1+m.rng.Int64N(m.logs[p].last)))
		}
	}
	return ids
}

// seekSomewhere seeks to a random position, which is sometimes past the end of the log.
func (m *model) seekSomewhere(g *modelGroup) {
	m.Helper()
	after := make([]int64, len(m.logs))
	for p := range after {
		after[p] = m.rng.Int64N(m.logs[p].last + 3)
		part := g.partitions[p]
		part.cursor = max(after[p], m.logs[p].first-1)
		part.ahead = nil
		for sequence, e := range part.events {
			if sequence > after[p] && m.isKeptOpen(p, sequence, e) {
				part.events[sequence] = &modelEvent{at: m.clock.Now()}
			} else if e.state != dead || sequence > part.cursor {
				delete(part.events, sequence)
			}
		}
	}
	m.noError(m.store.Seek(m.Context(), m.stream.Name(), g.name, after))
}
