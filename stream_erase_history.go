package rheo

import (
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/store"
)

// An erased event has lost its key, so a redrive can't see whether it has overtaken a dead letter. If the event was erased
// by its key alone, the question doesn't arise, because that key's dead letters were erased too. An erasure therefore
// records in each group's history which kind it is (store.Erasures), before it erases anything:
//
//	sequence   1       2         3       4        5       6
//	state      dead    erased    dead    erased   dead    erased
//	                   by ID             by key           by an older release
//	                   └ Reach           └ Known
//
// Event 4 holds back nothing, event 2 holds back event 1, and event 6 holds back all three dead letters. Because some
// erasures leave no record, Known advances only over a part of the log in which we have looked for erased events.

// noteErasure records that the events up to last, by partition, are about to be erased. It updates the histories in groups.
func (e *erasure) noteErasure(ctx context.Context, groups []GroupInfo, last map[int]int64) error {
	if !e.stream.client.store.keepsHistory() {
		return nil
	}
	if e.isByKey {
		e.noteErasureByKey(ctx, groups, last)
		return nil
	}
	for partition, sequence := range last {
		e.reach[partition] = max(e.reach[partition], sequence)
	}
	return e.noteReach(ctx, groups)
}

// noteReach records how far an erasure that isn't by key has reached, in those of the groups that don't know yet.
func (e *erasure) noteReach(ctx context.Context, groups []GroupInfo) error {
	for i := range groups {
		info := &groups[i]
		if info.Config.Ordering != OrderingKey && len(info.History.Erasures) == 0 { // any erased event counts there anyway
			continue
		}
		changed := make(map[int]store.Erasures)
		for partition, sequence := range e.reach {
			if sequence > info.History.Erasures[partition].Reach {
				changed[partition] = store.Erasures{Reach: sequence}
			}
		}
		err := e.stream.Group(info.Name).addErasures(ctx, info, changed)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return err
		}
	}
	return nil
}

// noteErasureByKey ignores errors and leaves most of the caller's time for the erasure itself, because a missing record
// only makes a redrive more careful.
func (e *erasure) noteErasureByKey(ctx context.Context, groups []GroupInfo, last map[int]int64) {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/4)
		defer cancel()
	}
	found := make(map[erasedSearch]int64) // groups usually need the same part of the log
	for i := range groups {
		info := &groups[i]
		if info.Config.Ordering != OrderingKey {
			continue
		}
		g := e.stream.Group(info.Name)
		changed := make(map[int]store.Erasures)
		for partition, sequence := range last {
			if partition >= len(info.Partitions) || sequence <= info.History.Erasures[partition].Known {
				continue
			}
			reach, err := g.findReach(ctx, info, offset{partition, sequence}, found)
			if err == nil {
				changed[partition] = store.Erasures{Reach: reach, Known: sequence}
			}
		}
		_ = g.addErasures(ctx, info, changed)
	}
}

// erasedSearch is the part of a partition that follows after, up to and including last.
type erasedSearch struct {
	partition   int
	after, last int64
}

// findReach returns the last event up to end that may have been erased without a record. In a long log, it skips what
// precedes the group's dead letters and unfinished events, and assumes the worst about that part.
func (g *Group) findReach(ctx context.Context, info *GroupInfo, end offset, found map[erasedSearch]int64) (int64, error) {
	const shortLog = 100_000
	search := erasedSearch{end.partition, info.History.Erasures[end.partition].Known, end.sequence}
	if search.last-search.after > shortLog {
		settled := info.Partitions[end.partition].Frontier
		for letter, err := range g.deadLettersBetween(ctx, offset{end.partition, 1}, offset{end.partition, max(settled, 1)}) {
			if err != nil {
				return 0, err
			}
			settled = min(settled, letter.Sequence)
			break
		}
		search.after = max(search.after, min(settled, search.last-shortLog))
	}
	if reach, ok := found[search]; ok {
		return reach, nil
	}
	reach, err := g.stream.findLastErased(ctx, search)
	if err == nil {
		found[search] = reach
	}
	return reach, err
}

// findLastErased returns search.after if there is no erased event in that part of the log.
func (s *Stream) findLastErased(ctx context.Context, search erasedSearch) (int64, error) {
	for last := search.last; last > search.after; last -= store.MaxBatch {
		after := max(last-store.MaxBatch, search.after)
		erased, err := s.client.store.ReadErased(ctx, store.ReadRequest{Stream: s.name, Partition: search.partition, After: after, Limit: int(last - after)})
		if err != nil {
			return 0, err
		}
		if len(erased) > 0 {
			return erased[len(erased)-1].Sequence, nil
		}
	}
	return search.after, nil
}

// addErasures changes both the stored history and the one in info.
func (g *Group) addErasures(ctx context.Context, info *GroupInfo, changed map[int]store.Erasures) error {
	if len(changed) == 0 {
		return nil
	}
	if err := g.changeHistory(ctx, store.HistoryChange{Erasures: changed}); err != nil {
		return err
	}
	changes.AddErasures(&info.History, changed)
	return nil
}
