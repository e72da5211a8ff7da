package filestore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// Repair implements [rheo.Store].
func (f *fileStore) Repair(ctx context.Context, r store.RepairRequest) (int64, error) {
	d, err := f.beginCall(ctx)
	if err != nil {
		return 0, err
	}
	defer f.endCall()
	g, err := d.findGroup(r.Stream, r.Group)
	if err != nil {
		return 0, err
	}
	partitions := storekit.RepairPartitions(r, len(g.progress))
	if len(partitions) > 0 {
		if _, err := g.stream.findPartition(partitions[len(partitions)-1]); err != nil {
			return 0, err
		}
	}
	left := make(map[int][]store.Range, len(partitions))
	for _, p := range partitions {
		left[p] = storekit.RepairRanges(r, p)
	}
	var count int64
	for isFirst := true; isFirst || len(left) > 0; isFirst = false {
		n, err := d.repairPart(ctx, g, &r, left)
		if err != nil {
			if !isFirst {
				err = fmt.Errorf("%w: a part of the events was changed: %w", rheo.ErrAmbiguous, err)
			}
			return 0, err
		}
		count += n
	}
	return count, nil
}

// repairPart repairs the events of some partitions in one commit. If they have many rows, it leaves the rest in the map.
func (d *directory) repairPart(ctx context.Context, g *group, r *store.RepairRequest, left map[int][]store.Range) (count int64, err error) {
	action := r.Action
	err = d.committer.commit(ctx, 0, func(b *batch) error {
		if err := g.checkExists(); err != nil {
			return err
		}
		return b.replaceLedgers(g, slices.Sorted(maps.Keys(left)), func(p int, l *ledger.Ledger) (storekit.Repaired, error) {
			ranges := left[p]
			if len(ranges) > 0 && (action == store.Replay || action == store.Redrive) {
				w, err := waiting.MakeRoom(ctx, l, b.rowStorage(g.progress[p]), g.plan().KeyOrdered, d.currentTime().UnixMicro())
				if w != nil || err != nil {
					return storekit.Repaired{Waiting: w}, err // the ranges are left for the next commit
				}
			}
			if storekit.ConcernsDeadLetters(action) {
				letters, err := findDeadLetters(b.tx, g.progress[p], ranges)
				if err != nil {
					return storekit.Repaired{}, b.failAll(err)
				}
				ranges = storekit.RangesOf(letters)
			}
			var repaired storekit.Repaired
			var err error
			switch {
			case action == store.Wake && len(r.Keys) > 0:
				repaired, err = storekit.WakeKeys(ctx, l, b.stagedRows(), r.Keys, ranges)
			case action == store.GiveUpInFlight:
				repaired, err = storekit.GiveUpInFlight(ctx, l, b.stagedRows(), ranges, d.currentTime())
			default:
				repaired, err = storekit.RepairWithRows(ctx, l, b.stagedRows(), action, ranges, g.stream.partitions[p].last.Load())
			}
			count += repaired.Count
			if left[p] = repaired.Rest; len(left[p]) == 0 {
				delete(left, p)
			}
			return repaired, err
		})
	})
	return count, err
}

// Seek implements [rheo.Store].
func (f *fileStore) Seek(ctx context.Context, stream, group string, after []int64) error {
	d, err := f.beginCall(ctx)
	if err != nil {
		return err
	}
	defer f.endCall()
	g, err := d.findGroup(stream, group)
	if err != nil {
		return err
	}
	if len(after) != len(g.progress) {
		return storekit.ErrNoStream // it had another number of partitions before it was deleted
	}
	partitions := make([]int, len(after))
	for p := range partitions {
		partitions[p] = p
	}
	after = slices.Clone(after)
	return d.committer.commit(ctx, 0, func(b *batch) error {
		if err := g.checkExists(); err != nil {
			return err
		}
		return b.replaceLedgers(g, partitions, func(p int, l *ledger.Ledger) (storekit.Repaired, error) {
			cursor := max(after[p], g.stream.partitions[p].nextFirst-1)
			if l.Rows().Count > 0 {
				b.afterCommit = append(b.afterCommit, d.removeOrphansLater)
			}
			l.Reset(cursor)
			return storekit.Repaired{Removed: []store.Range{{From: cursor + 1, To: math.MaxInt64}}}, nil
		})
	})
}

// replaceLedgers changes copies of the ledgers, so that a repair that is refused in one partition changes none. Fetches wait until
// the new ledgers are on disk.
func (b *batch) replaceLedgers(
	g *group, partitions []int, change func(partition int, l *ledger.Ledger) (storekit.Repaired, error),
) error {
	ledgers := make([]*ledger.Ledger, len(partitions))
	repaired := make([]storekit.Repaired, len(partitions))
	for i, p := range partitions {
		c := b.changeLedger(g.progress[p])
		pr := c.progress
		pr.mu.Lock()
		c.prepareUndo(true)
		c.dirty = true // because the transaction gets the new dead letters
		letters := c.takeNewDead()
		ledgers[i] = pr.ledger.Clone()
		pr.mu.Unlock()
		if err := b.addDeadLetters(pr, letters); err != nil {
			return b.failAll(err)
		}
		var err error
		if repaired[i], err = change(p, ledgers[i]); err != nil {
			return err
		}
	}
	now := b.dir.currentTime()
	for i, p := range partitions {
		c := b.changeLedger(g.progress[p])
		pr := c.progress
		pr.mu.Lock()
		pr.ledger = ledgers[i]
		pr.noteDead(repaired[i].Dead, now)
		c.markChanged()
		pr.mu.Unlock()
		if err := errors.Join(b.writeRows(repaired[i].Waiting), b.removeDeadLetters(pr, repaired[i].Removed)); err != nil {
			return b.failAll(err)
		}
	}
	b.wakes = append(b.wakes, g.stream.watchers)
	return nil
}
