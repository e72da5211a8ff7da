package retention

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/store"
)

// eventsPerCopy is how many events a trim must remove for each open event among them.
const eventsPerCopy = 10

// Plan says how far a trim goes in each partition.
type Plan struct {
	Needs   Needs
	Through []int64
	// Goal is like Through, but later if the plan ends only because it has not listed all open events. The next plan goes on from there.
	Goal   []int64
	HeldBy []string // the group that needs the event after Goal
	Copied int64    // open events up to Through
	Listed int64    // open events that it has listed in partitions where it passes none
}

// Planner plans the trims of one stream.
type Planner struct {
	Store  Store
	Stream string
}

// Store is the part of a store that lists open events.
type Store interface {
	Pending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error)
}

// PlanTrim plans the removal of the events from first to old in each partition.
func (pl Planner) PlanTrim(ctx context.Context, first, old []int64, needs Needs) (Plan, error) {
	plan := Plan{Needs: needs, HeldBy: slices.Clone(needs.heldBy)}
	for p := range first {
		last := min(old[p], needs.Reached[p])
		open, err := pl.listOpen(ctx, needs.groups, p, store.Range{From: first[p], To: last})
		if err != nil {
			return Plan{}, err
		}
		through, passed := open.chooseEnd()
		goal := through
		if passed == len(open.events) {
			goal = last
		} else {
			plan.HeldBy[p] = open.events[passed].group
		}
		plan.Through = append(plan.Through, through)
		plan.Goal = append(plan.Goal, goal)
		plan.Copied += int64(passed)
		if passed == 0 {
			plan.Listed += int64(len(open.events))
		}
	}
	return plan, nil
}

// openEvents has the first open events among the old events of a partition.
type openEvents struct {
	events      []openEvent // ascending; all up to listedUntil
	listedUntil int64
	last        int64 // old event
	most        int64 // no more of the old events are open
}

type openEvent struct {
	sequence int64
	group    string // a group that has not finished it
}

// listOpen makes one call for each group that has open events in the range. It needs no more than a tenth of the range: if a group has more,
// the trim ends before the rest.
func (pl Planner) listOpen(ctx context.Context, groups []Group, partition int, old store.Range) (openEvents, error) {
	open := openEvents{listedUntil: old.To, last: old.To}
	limit := min((old.To-old.From+1)/eventsPerCopy+1, store.MaxBatch)
	for i := range groups {
		progress := &groups[i].Partitions[partition]
		count := progress.Open
		if old.From > old.To || progress.Frontier >= old.To || count == 0 {
			continue
		}
		page, err := pl.Store.Pending(store.AllowPending(ctx), store.PendingRequest{
			Stream: pl.Stream, Group: groups[i].Name, AfterPartition: partition, AfterSequence: old.From - 1, Limit: int(min(count, limit)),
		})
		if err != nil && !errors.Is(err, errkind.ErrNotFound) { // a group that was just deleted needs nothing
			return openEvents{}, err
		}
		page = slices.DeleteFunc(page, func(e store.PendingEvent) bool { return e.Partition != partition || e.Sequence > old.To })
		for _, e := range page {
			open.events = append(open.events, openEvent{e.Sequence, groups[i].Name})
		}
		if int64(len(page)) == limit {
			open.listedUntil = min(open.listedUntil, page[limit-1].Sequence)
			open.most += count
		} else {
			open.most += int64(len(page))
		}
	}
	open.events = slices.DeleteFunc(open.events, func(e openEvent) bool { return e.sequence > open.listedUntil })
	slices.SortStableFunc(open.events, func(a, b openEvent) int { return cmp.Compare(a.sequence, b.sequence) })
	open.events = slices.CompactFunc(open.events, func(a, b openEvent) bool { return a.sequence == b.sequence })
	return open, nil
}

// chooseEnd returns the last event to remove, and how many open events that passes. Each removed event counts 1 for an end, and each copy
// counts eventsPerCopy against it. The best end has nine in ten events finished in every stretch that leads up to it. So a long
// finished stretch does not pay for a backlog after it.
func (o *openEvents) chooseEnd() (through int64, passed int) {
	for i := 0; i <= len(o.events); i++ {
		end := o.listedUntil
		if i < len(o.events) {
			end = o.events[i].sequence - 1
		}
		if i == 0 || end-through >= eventsPerCopy*int64(i-passed) {
			through = end
			passed = i
		}
	}
	// A burst may be longer than the list. Then the counts of the groups show whether enough finished events follow it.
	if passed == 0 && o.listedUntil < o.last && o.last-through >= eventsPerCopy*o.most {
		return o.listedUntil, len(o.events)
	}
	return through, passed
}
