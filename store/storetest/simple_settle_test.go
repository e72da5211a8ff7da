package storetest_test

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

func (b *simpleStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	s, g, err := b.lock(ctx, r.Stream, r.Group)
	if err != nil {
		return nil, err
	}
	defer b.mu.Unlock()
	results := make([]error, len(r.Settlements))
	for _, i := range settlingOrder(r.Settlements) {
		settlement := &r.Settlements[i]
		e, at, err := b.findLeased(g, &settlement.Lease, string(settlement.Outcome))
		if err != nil {
			results[i] = err
			if b.has("a lost lease ends the batch") {
				break
			}
			continue
		}
		if g.isEarly(settlement) && !b.has("a later event is finished before an open one") {
			results[i] = storeparts.ErrEarlierOpen
			continue
		}
		if b.has("only one partition is settled") && at.partition != r.Settlements[0].Lease.Partition {
			continue
		}
		if b.has("at most a hundred are settled") && i >= 100 {
			break
		}
		b.applySettlement(g, at, e, settlement)
		if b.has("acknowledged events are deleted") && settlement.Outcome == store.Acknowledge {
			s.log[at.partition][at.sequence-1].ID = "deleted"
		}
	}
	if b.has("results have another order") {
		slices.SortFunc(results, func(a, b error) int { return cmp.Compare(errorLength(a), errorLength(b)) })
	}
	if !b.has("hints come only after appends") {
		b.wake(r.Stream)
	}
	return results, nil
}

// settlingOrder returns the indexes of the settlements. Each comes after the one that it follows.
func settlingOrder(settlements []store.Settlement) []int {
	order := make([]int, len(settlements))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(settlements[a].After, settlements[b].After) })
	return order
}

func (g *simpleGroup) isEarly(s *store.Settlement) bool {
	earlier := g.events[place{s.Lease.Partition, s.After}]
	return earlier != nil && !earlier.dead && s.Outcome != store.Release
}

func errorLength(err error) int {
	if err == nil {
		return 0
	}
	return len(err.Error())
}

func (b *simpleStore) applySettlement(g *simpleGroup, at place, e *simpleEvent, s *store.Settlement) {
	now := b.now()
	spent := g.config.MaxAttempts > 0 && e.attempt >= g.config.MaxAttempts
	e.leased = b.has("a settled lease stays valid")
	if !e.leased {
		e.leaseID = ""
	}
	e.at, e.isDelayed = now.Add(s.Delay), s.Delay > 0
	if !e.isDelayed {
		e.at = time.Time{}
	}
	switch s.Outcome {
	case store.Acknowledge:
		delete(g.events, at)
		if b.has("the last attempt always fails") && spent {
			g.events[at] = e
			e.giveUp(now, "spent")
		}
		if b.has("the next event is acknowledged, too") {
			delete(g.events, place{at.partition, at.sequence + 1})
		}
	case store.Release:
		b.applyRelease(e, spent)
	case store.Retry:
		e.reason = s.Reason
		if !b.has("a retry keeps strikes") {
			e.strikes = 0
		}
		if spent && !b.has("only a fetch enforces the attempts") {
			e.giveUp(now, s.Reason)
		} else if b.has("the delay of a retry is ignored") {
			e.at = now
		}
	default:
		e.giveUp(now, s.Reason)
		if b.has("rejected events come again") {
			e.dead = false
		}
		if b.has("dead letters have no reason") {
			e.reason = "rejected"
		}
	}
	if b.has("reasons are cut") {
		e.reason = e.reason[:min(10, len(e.reason))]
	}
}

func (b *simpleStore) applyRelease(e *simpleEvent, spent bool) {
	if !b.has("a release counts the attempt") {
		e.attempt--
	}
	switch {
	case b.has("a release clears strikes"):
		e.strikes = 0
	case b.has("a release forgets the last error"):
		e.reason = ""
	case b.has("a release of the last attempt makes a dead letter") && spent:
		e.giveUp(b.now(), "released")
	case b.has("the delay of a release is ignored"):
		e.at = b.now()
	}
}

// deadPlaces returns where the dead letters are, sorted.
func (g *simpleGroup) deadPlaces() []place {
	var dead []place
	for at, e := range g.events {
		if e.dead {
			dead = append(dead, at)
		}
	}
	slices.SortFunc(dead, comparePlaces)
	return dead
}

func comparePlaces(a, b place) int {
	return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.sequence, b.sequence))
}

func (b *simpleStore) DeadLetters(ctx context.Context, stream, group string, after *rheo.DeadLetter, limit int) ([]rheo.DeadLetter, error) {
	s, g, err := b.lock(ctx, stream, group)
	if err != nil {
		return nil, err
	}
	defer b.mu.Unlock()
	dead := g.deadPlaces()
	if b.has("dead letters have another order") {
		slices.SortStableFunc(dead, func(x, y place) int { return cmp.Compare(x.sequence, y.sequence) })
	}
	if b.has("there are at most a hundred dead letters") {
		dead = dead[:min(100, len(dead))]
	}
	var letters []rheo.DeadLetter
	for _, at := range dead {
		if after != nil && comparePlaces(at, place{after.Partition, after.Sequence}) <= 0 {
			continue
		}
		if len(letters) == limit {
			break
		}
		e := g.events[at]
		letter := rheo.DeadLetter{Event: b.findEvent(s, at), Attempts: e.attempt, Reason: e.reason, FailedAt: e.at}
		letter.Stream, letter.Partition, letter.Sequence = s.name, at.partition, at.sequence // even if the event is missing
		if b.has("dead letters have no metadata") {
			letter.Metadata = nil
		}
		if b.has("dead letters have the time of the event") {
			letter.FailedAt = letter.Timestamp
		}
		letters = append(letters, letter)
	}
	return letters, nil
}
