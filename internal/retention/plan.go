package retention

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/store"
)

// eventsPerCopy is how many events a trim must remove to justify retaining a copy of one open event.
const eventsPerCopy = 10

// Plan says how far a trim goes in each partition.
type Plan struct {
	Needs   Needs
	Through []int64
	// Goal equals Through, unless the plan stops early only because it did not list all the open events. In that case
	// Goal is further on, and the next plan continues the work.
	Goal   []int64
	HeldBy []string // the group that needs the event after Goal
	Copied int64    // how many open events up to Through need a retained copy
	Listed int64    // open events that were read in vain, because the trim stops before them
}

// Planner plans the trims for one stream.
type Planner struct {
	Store  Store
	Stream string
}

// Store is the part of a store that lists open events.
type Store interface {
	Pending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error)
}

// PlanTrim plans how many of the old events to remove. In partition p, the old events are those from first[p] to
// old[p].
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

// openEvents lists the first unfinished events among a partition's expired events.
type openEvents struct {
	events      []openEvent // in ascending order, and complete up to listedUntil
	listedUntil int64
	last        int64 // the last old event
	most        int64 // an upper bound on how many of the old events are open
}

type openEvent struct {
	sequence int64
	group    string // one of the groups that have not finished the event
}

// listOpen lists the open events in a range, with one store call per group that has any. It lists only about a tenth as
// many events as the range contains, because a trim could not afford to copy more than that.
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

// chooseEnd returns the last event to remove, and the number of open (unfinished) events up to that point, which the
// store must copy.
//
// It scores each possible end with 1 per removed event and -eventsPerCopy per copy, and picks the best. A long run of
// finished events therefore cannot pay for copying a backlog that follows it.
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
	// A burst of open events may be longer than our list. In that case, use the groups' counts to decide whether enough
	// finished events follow the burst to justify copying it.
	if passed == 0 && o.listedUntil < o.last && o.last-through >= eventsPerCopy*o.most {
		return o.listedUntil, len(o.events)
	}
	return through, passed
}
