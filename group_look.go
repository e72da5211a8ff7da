package rheo

import (
	"context"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// A look finds out which of some events a group has finished, for Wait and for a trace. It only reads, with the calls
// that every store has. The frontier is not enough, because one failing event stops it. But an event is also finished
// if the group has had it, and it is not pending:
//
//	sequence  1 ... 40 │ 41    │ 42 ... 90 │ 91 ...
//	          finished │ retry │ finished  │ not delivered yet
//	       frontier 40 ┘         cursor 90 ┘

// groupLook is the result of one look.
type groupLook struct {
	groupProgress
	finished    map[place]bool
	deadLetters map[place]DeadLetter // of the finished events
}

// groupProgress says what a group has done with some events.
type groupProgress struct {
	info    GroupInfo
	pending map[place]store.PendingEvent
}

// listFinished returns those of the places that are finished. They must be among the places that the progress was read for.
func (p *groupProgress) listFinished(places []place) []place {
	return slices.DeleteFunc(slices.Clone(places), func(at place) bool {
		_, isPending := p.pending[at]
		return isPending || at.sequence > cursorOf(&p.info.Partitions[at.partition])
	})
}

// readLook finds out which of the sorted places are finished, and which of these are dead letters.
//
// The calls see different moments. If somebody redrives a dead letter or moves the group back between two of them, an open event seems to be
// finished. So an event counts only if it is finished both before and after its dead letter is looked for.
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

// readProgress adds to a description of the group which of the sorted places are pending. It asks only for those between the frontier and the cursor.
// kept.go also calls it, without the second check of readLook.
func (g *Group) readProgress(ctx context.Context, info *GroupInfo, places []place) (groupProgress, error) {
	unsure := slices.DeleteFunc(slices.Clone(places), func(at place) bool {
		p := &info.Partitions[at.partition]
		return at.sequence <= p.Frontier || at.sequence > cursorOf(p)
	})
	const pendingPerPlace = 10 // a page also has the pending events that lie between the places
	limit := min(pendingPerPlace*len(unsure), store.MaxBatch)
	readPage := func(after place) ([]store.PendingEvent, error) {
		return g.stream.client.store.Pending(ctx, store.PendingRequest{
			Stream: g.stream.name, Group: g.name, AfterPartition: after.partition, AfterSequence: after.sequence, Limit: limit,
		})
	}
	pending, err := findInPages(unsure, limit, readPage, func(e *store.PendingEvent) place { return place{e.Partition, e.Sequence} })
	return groupProgress{info: *info, pending: pending}, err
}

// findDeadLetters returns the dead letters at the sorted places.
func (g *Group) findDeadLetters(ctx context.Context, places []place) (map[place]DeadLetter, error) {
	limit := min(len(places), 20) // dead letters come with their payloads
	readPage := func(after place) ([]DeadLetter, error) {
		last := DeadLetter{Event: Event{Partition: after.partition, Sequence: after.sequence}}
		return g.readDeadLetters(ctx, &last, limit)
	}
	return findInPages(places, limit, readPage, func(d *DeadLetter) place { return place{d.Partition, d.Sequence} })
}

var errGroupReplaced = fmt.Errorf("%w: the group was deleted and created again", ErrNotFound)
