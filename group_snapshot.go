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

// groupSnapshot is the state of a set of events in one group.
type groupSnapshot struct {
	groupProgress
	finished    map[offset]bool
	deadLetters map[offset]DeadLetter // a subset of the finished events
}

type groupProgress struct {
	info    GroupInfo
	pending map[offset]store.PendingEvent
}

// listFinished returns the offsets whose events are finished. Pass only offsets that were given to readProgress.
func (p *groupProgress) listFinished(offsets []offset) []offset {
	return slices.DeleteFunc(slices.Clone(offsets), func(at offset) bool {
		_, isPending := p.pending[at]
		return isPending || at.sequence > p.info.Partitions[at.partition].Cursor()
	})
}

// readSnapshot finds out which events at the sorted offsets are finished, and which of those are dead letters.
//
// The reads are not atomic, so a redrive or a seek between them could make a pending event look finished. To rule that
// out, an event must be finished both before and after we search for its dead letter.
func (g *Group) readSnapshot(ctx context.Context, info *GroupInfo, offsets []offset) (*groupSnapshot, error) {
	before, err := g.readProgress(ctx, info, offsets)
	if err != nil {
		return nil, err
	}
	snapshot := &groupSnapshot{groupProgress: before, finished: make(map[offset]bool)}
	finished := before.listFinished(offsets)
	if len(finished) == 0 {
		return snapshot, nil
	}
	snapshot.deadLetters, err = g.findDeadLetters(ctx, finished)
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
		snapshot.finished[at] = true
	}
	return snapshot, nil
}

// readProgress finds out which events at the sorted offsets are pending. It queries only offsets between the frontier
// and the cursor. Unlike readSnapshot, it does not guard against a concurrent redrive or seek.
func (g *Group) readProgress(ctx context.Context, info *GroupInfo, offsets []offset) (groupProgress, error) {
	unsure := slices.DeleteFunc(slices.Clone(offsets), func(at offset) bool {
		p := &info.Partitions[at.partition]
		return at.sequence <= p.Frontier || at.sequence > p.Cursor()
	})
	const pendingPerOffset = 10 // a page also includes unrelated pending events in between
	limit := min(pendingPerOffset*len(unsure), store.MaxBatch)
	readPage := func(after offset) ([]store.PendingEvent, error) {
		return g.stream.client.store.Pending(ctx, store.PendingRequest{
			Stream: g.stream.name, Group: g.name, AfterPartition: after.partition, AfterSequence: after.sequence, Limit: limit,
		})
	}
	pending, err := findInPages(unsure, limit, readPage, func(e *store.PendingEvent) offset { return offset{e.Partition, e.Sequence} })
	return groupProgress{info: *info, pending: pending}, err
}

// findDeadLetters requires sorted offsets.
func (g *Group) findDeadLetters(ctx context.Context, offsets []offset) (map[offset]DeadLetter, error) {
	limit := min(len(offsets), 20) // small, because dead letters include their payloads
	readPage := func(after offset) ([]DeadLetter, error) {
		last := DeadLetter{Event: Event{Partition: after.partition, Sequence: after.sequence}}
		return g.readDeadLetters(ctx, &last, limit)
	}
	return findInPages(offsets, limit, readPage, func(d *DeadLetter) offset { return offset{d.Partition, d.Sequence} })
}

var errGroupReplaced = fmt.Errorf("%w: the group was deleted and created again", ErrNotFound)
