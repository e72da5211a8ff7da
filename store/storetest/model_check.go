package storetest

import (
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// checkGroup compares the group's counts with the model. One call in eight also compares its pending events and dead
// letters.
func (m *model) checkGroup(g *modelGroup) {
	m.Helper()
	info := m.groupInfo(g.name)
	now := m.clock.Now()
	var wantDead []string
	for p, part := range g.partitions {
		for sequence, e := range part.events {
			if e.state == dead {
				wantDead = append(wantDead, fmt.Sprintf("%d %09d %d", p, sequence, e.failed))
			}
		}
		got := info.Partitions[p]
		counts := []int64{got.NotReached, got.Ready, got.InFlight, got.WaitingForTime, got.WaitingForKey}
		if slices.Min(counts) < 0 || got.Ready+got.WaitingForTime+got.WaitingForKey != got.Retrying {
			m.Fatalf("group %s: the five counts do not add up: %+v", g.name, got)
		}
		got = withoutFiveCounts(got)
		got.OldestUnfinished = time.Time{}
		got.Behind = 0
		got.PutOff = 0
		part.learnPassed(&m.logs[p], got.Last-(got.Unfinished-got.InFlight-got.Retrying), g.keyed)
		want := part.expectInfo(p, &m.logs[p], got.Retrying, now)
		if g.keyed && got != want {
			m.forgetPassed(g, p)
			want = part.expectInfo(p, &m.logs[p], got.Retrying, now)
		}
		for len(part.ahead) > 0 && got != want {
			part.ahead = part.ahead[1:]
			want = part.expectInfo(p, &m.logs[p], got.Retrying, now)
		}
		equal(m.subject, "group "+g.name, got, want)
	}
	equal(m.subject, "dead letters counted in group "+g.name, info.DeadLetters, int64(len(wantDead)))
	if m.rng.IntN(8) > 0 {
		return
	}
	m.checkPending(g)
	m.checkQuiet(g)
	var got []string
	for _, letter := range m.deadLetters(g.name) {
		got = append(got, fmt.Sprintf("%d %09d %d", letter.Partition, letter.Sequence, letter.Attempts))
		e := g.partitions[letter.Partition].events[letter.Sequence]
		if e != nil && !e.expired && e.reason != letter.Reason || letter.Reason == "" {
			m.Fatalf("group %s: the dead letter of %s has the reason %q", g.name, letter.ID, letter.Reason)
		}
	}
	equalList(m.subject, "dead letters of group "+g.name, got, sortIDs(wantDead))
}

// forgetPassed removes from modelPartition.ahead the erased events that the store has skipped. It must ask the store,
// because with OrderingKey they may be skipped in any order.
func (m *model) forgetPassed(g *modelGroup, p int) {
	m.Helper()
	pending := m.readPendingPages(g.name, store.MaxBatch)
	part := g.partitions[p]
	part.ahead = slices.DeleteFunc(part.ahead, func(sequence int64) bool {
		return !slices.ContainsFunc(pending, func(e store.PendingEvent) bool { return e.Partition == p && e.Sequence == sequence })
	})
}

// expectInfo returns the counts that the store must report for the partition. A store may count events that the next
// fetch will dead-letter as retrying, so expectInfo includes them if gotRetrying does.
func (p *modelPartition) expectInfo(number int, log *modelLog, gotRetrying int64, now time.Time) rheo.PartitionInfo {
	retrying := int64(len(p.ahead))
	spent := int64(0)
	inFlight := int64(0)
	for _, e := range p.events {
		switch {
		case e.isSpent(now):
			spent++
		case e.isInFlight(now):
			inFlight++
		case e.isOpen():
			retrying++
		}
	}
	if gotRetrying == retrying+spent {
		retrying += spent
	}
	frontier := p.findFrontier()
	return rheo.PartitionInfo{
		Partition: number, Frontier: frontier, Last: log.last, Lag: max(0, log.last-frontier),
		Unfinished: max(0, log.last-p.cursor) + inFlight + retrying, InFlight: inFlight, Retrying: retrying,
	}
}

func (m *model) finishGroup(g *modelGroup) {
	m.Helper()
	for range 100 {
		m.clock.Advance(time.Minute)
		for m.fetchSome(g, 100, nil) > 0 || m.fetchSuspect(g, nil) > 0 {
			for _, d := range g.deliveries {
				if g.validFor(d) == nil {
					continue
				}
				ack := store.Settlement{Lease: d.Lease, Outcome: store.Acknowledge}
				if e := m.checkLeaseUse(g, d, m.settle(g.name, ack)[0]); e != nil {
					e.applySettlement(ack, m.clock.Now())
				}
			}
			m.checkGroup(g)
		}
		if m.groupLag(g.name) == 0 {
			return
		}
	}
	m.Fatalf("the lag is still not 0: %+v", m.groupInfo(g.name))
}
