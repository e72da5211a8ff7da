package storetest_test

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

func (b *simpleStore) Repair(ctx context.Context, r store.RepairRequest) (int64, error) {
	if r.Action == store.Wake {
		return 0, fmt.Errorf("%w: repair action %q is unknown", rheo.ErrInvalid, r.Action)
	}
	s, g, err := b.lock(ctx, r.Stream, r.Group)
	if err != nil {
		return 0, err
	}
	defer b.mu.Unlock()
	groups := []*simpleGroup{g}
	if b.has("a replay affects all groups") {
		groups = slices.Collect(maps.Values(s.groups))
	}
	if b.has("a redrive replays everything") && r.Action == store.Redrive {
		r.Action = store.Replay
	}
	var n int64
	for _, g := range groups {
		for p := range s.log {
			ranges := storeparts.RepairRanges(r, p)
			if b.has("a replay affects all partitions") {
				ranges = []store.Range{{From: 1, To: 1 << 62}}
			}
			if len(ranges) > 0 {
				n += b.repairPartition(s, g, p, r.Action, ranges)
			}
		}
	}
	if !b.has("hints come only after appends") {
		b.wake(r.Stream)
	}
	return n, nil
}

func (b *simpleStore) repairPartition(s *simpleStream, g *simpleGroup, p int, action store.RepairAction, ranges []store.Range) (n int64) {
	if b.has("a replay moves the group forward") && ranges[0].From > g.cursor[p] {
		g.cursor[p] = ranges[0].From - 1
	}
	for sequence := int64(1); sequence <= min(g.cursor[p], int64(len(s.log[p]))); sequence++ {
		at := place{p, sequence}
		e := g.events[at]
		if n == 100 && action == store.GiveUp && b.has("at most a hundred events are given up") {
			break
		}
		if storeparts.InRanges(ranges, sequence) {
			if b.repairEvent(g, at, cmp.Or(e, &simpleEvent{}), action) {
				n++
			}
			continue
		}
		if b.has("a replay finishes earlier events") {
			delete(g.events, at)
		}
		if b.has("a replay ends all leases") && e != nil {
			e.leaseID = "ended"
		}
	}
	return n
}

// repairEvent reports whether the action applies to the event.
func (b *simpleStore) repairEvent(g *simpleGroup, at place, e *simpleEvent, action store.RepairAction) bool {
	waits := g.events[at] != nil && !e.dead && !e.leased
	switch action {
	case store.Replay:
		b.replayEvent(g, at)
		return true
	case store.Redrive:
		if e.dead {
			b.replayEvent(g, at)
			g.events[at].isDelayed = true
		}
		return e.dead
	case store.Discard:
		if e.dead {
			delete(g.events, at)
			if b.has("a discarded event comes again") {
				g.events[at] = &simpleEvent{}
			}
		}
		return e.dead
	case store.RetryNow:
		if !waits || e.attempt == 0 && !b.has("RetryNow ends every wait") {
			return false
		}
		e.at = time.Time{}
		if b.has("RetryNow forgets attempts") {
			e.attempt = 0
		}
		return true
	}
	if !waits && !(b.has("GiveUp takes events in flight") && e.leased) {
		return false
	}
	e.giveUp(b.now(), cmp.Or(e.reason, ledger.ReasonGivenUp))
	if b.has("GiveUp forgets the last error") {
		e.reason = ledger.ReasonGivenUp
	}
	return true
}

func (b *simpleStore) replayEvent(g *simpleGroup, at place) {
	old := g.events[at]
	if old == nil {
		old = &simpleEvent{}
	}
	fresh := &simpleEvent{}
	switch {
	case b.has("a replay keeps attempts"):
		fresh.attempt = old.attempt
	case b.has("a replay keeps strikes"):
		fresh.strikes = old.strikes
	case b.has("a replay keeps leases") && old.leased, b.has("a replay keeps delays") && !old.leased && !old.dead, b.has("a replay keeps dead letters") && old.dead:
		fresh = old
	}
	g.events[at] = fresh
}

func (b *simpleStore) Pending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error) {
	s, g, err := b.lock(ctx, r.Stream, r.Group)
	if err != nil {
		return nil, err
	}
	defer b.mu.Unlock()
	var page []store.PendingEvent
	for p := range s.log {
		for _, sequence := range g.openSequences(p) {
			follows := comparePlaces(place{p, sequence}, place{r.AfterPartition, r.AfterSequence}) > 0
			if b.has("a page of pending events ends with the partition") {
				follows = p == r.AfterPartition && sequence > r.AfterSequence
			}
			if sequence > 1000 && b.has("at most a thousand events are pending") {
				break
			}
			if follows && len(page) < r.Limit {
				page = append(page, b.describePending(g.events[place{p, sequence}], p, sequence))
			}
		}
	}
	return page, nil
}

func (b *simpleStore) describePending(e *simpleEvent, partition int, sequence int64) store.PendingEvent {
	pending := store.PendingEvent{Partition: partition, Sequence: sequence, Attempts: e.attempt, LastError: e.reason}
	if e.leased && !b.has("an attempt under way counts as failed") {
		pending.Attempts--
	}
	if b.now().Before(e.at) {
		pending.Until = e.at
		if e.leased || b.has("a waiting event has a consumer") {
			pending.Consumer = e.consumer
		}
	}
	if b.has("pending events have no last error") {
		pending.LastError = ""
	}
	return pending
}

func (b *simpleStore) Seek(ctx context.Context, stream, group string, after []int64) error {
	s, g, err := b.lock(ctx, stream, group)
	if err != nil {
		return err
	}
	defer b.mu.Unlock()
	for p := range s.log {
		g.cursor[p], g.missed[p] = max(after[p], s.first[p]-1), 0
		if b.has("a seek goes to the beginning") {
			g.cursor[p] = 0
		}
		if b.has("all partitions continue after the same sequence") {
			g.cursor[p] = after[0]
		}
	}
	for at, e := range g.events {
		keep := e.dead && at.sequence <= max(after[at.partition], s.first[at.partition]-1)
		switch {
		case b.has("a seek keeps all dead letters"):
			keep = e.dead
		case b.has("a seek removes all dead letters"):
			keep = false
		case b.has("a seek keeps leases"):
			keep = keep || e.leased
		}
		if !keep {
			delete(g.events, at)
		}
	}
	b.wake(stream)
	return nil
}
