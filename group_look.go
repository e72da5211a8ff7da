package rheo

import (
	"context"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// Wait and Trace use this file to find out which of a set of events a group has finished, using only reads that every
// store supports. Comparing with the frontier (the committed offset) is not enough, because one failing event holds it
// back. An event past the frontier is finished if the cursor has reached it and it is not pending:
//
//	sequence  1 ... 40 │ 41    │ 42 ... 90 │ 91 ...
//	          finished │ retry │ finished  │ not delivered yet
//	       frontier 40 ┘         cursor 90 ┘

// groupLook is the state of a set of events in one group.
type groupLook struct {
	groupProgress
	finished    map[place]bool
	deadLetters map[place]DeadLetter // a subset of the finished events
}

type groupProgress struct {
	info    GroupInfo
	pending map[place]store.PendingEvent
}

// listFinished returns the offsets whose events are finished. Pass only offsets that were given to readProgress.
func (p *groupProgress) listFinished(places []place) []place {
	return slices.DeleteFunc(slices.Clone(places), func(at place) bool {
		_, isPending := p.pending[at]
		return isPending || at.sequence > cursorOf(&p.info.Partitions[at.partition])
	})
}

// readLook finds out which events at the sorted offsets are finished, and which of those are dead letters.
//
// The reads are not atomic, so a redrive or a seek between them could make a pending event look finished. To rule that
// out, an event must be finished both before and after we search for its dead letter.
func (g *Group) readLook(ctx context.Context, info *GroupInfo, places []place) (*groupLook, error) {
	before, err := g.readProgress(ctx, info, places)
	if err != nil {
		return nil, err
	}
	look := &groupLook{groupProgress: before, finished: make(map[place]bool)}
	finished := before.listFinished(places)
	if len(finished) == 0 {
		return look, nil
	}
	look.deadLetters, err = g.findDeadLetters(ctx, finished)
	if err != nil {
		return nil, err
	}
	latest, err := g.readInfo(ctx)
	if err != nil {
		return nil, err
	}
	if latest.ID != info.ID || len(latest.Partitions) != len(info.Partitions) {
		return nil, errGroupReplaced
	}
	after, err := g.readProgress(ctx, &latest, finished)
	if err != nil {
		return nil, err
	}
	for _, at := range after.listFinished(finished) {
		look.finished[at] = true
	}
	return look, nil
}

// readProgress finds out which events at the sorted offsets are pending. It queries only offsets between the frontier
// and the cursor. Unlike readLook, it does not guard against a concurrent redrive or seek.
func (g *Group) readProgress(ctx context.Context, info *GroupInfo, places []place) (groupProgress, error) {
	unsure := slices.DeleteFunc(slices.Clone(places), func(at place) bool {
		p := &info.Partitions[at.partition]
		return at.sequence <= p.Frontier || at.sequence > cursorOf(p)
	})
	const pendingPerPlace = 10 // a page also includes unrelated pending events in between
	limit := min(pendingPerPlace*len(unsure), store.MaxBatch)
	readPage := func(after place) ([]store.PendingEvent, error) {
		return g.stream.client.store.Pending(ctx, store.PendingRequest{
			Stream: g.stream.name, Group: g.name, AfterPartition: after.partition, AfterSequence: after.sequence, Limit: limit,
		})
	}
	pending, err := findInPages(unsure, limit, readPage, func(e *store.PendingEvent) place { return place{e.Partition, e.Sequence} })
	return groupProgress{info: *info, pending: pending}, err
}

// findDeadLetters requires sorted offsets.
func (g *Group) findDeadLetters(ctx context.Context, places []place) (map[place]DeadLetter, error) {
	limit := min(len(places), 20) // small, because dead letters include their payloads
	readPage := func(after place) ([]DeadLetter, error) {
		last := DeadLetter{Event: Event{Partition: after.partition, Sequence: after.sequence}}
		return g.readDeadLetters(ctx, &last, limit)
	}
	return findInPages(places, limit, readPage, func(d *DeadLetter) place { return place{d.Partition, d.Sequence} })
}

var errGroupReplaced = fmt.Errorf("%w: the group was deleted and created again", ErrNotFound)
