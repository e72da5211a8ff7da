package kvstore

import (
	"context"
	"math"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// Repair implements [rheo.Store].
func (k *kvStore) Repair(ctx context.Context, r store.RepairRequest) (int64, error) {
	defer k.hubs.Stream(r.Stream).Wake()
	return withGroup(ctx, k.db.Update, r.Stream, r.Group, func(g *group) (count int64, _ error) {
		for _, p := range storekit.RepairPartitions(r, g.stream.Config.Partitions) {
			l, ranges := g.getLedger(p), storekit.RepairRanges(r, p)
			if storekit.ConcernsDeadLetters(r.Action) {
				ranges = storekit.RangesOf(g.findDeadLetters(p, ranges...))
			}
			repaired, err := storekit.Repair(l, r.Action, ranges, g.stream.getBounds(p).Last)
			if err != nil {
				return 0, err
			}
			g.removeDeadLetters(p, repaired.Removed...)
			g.putLedger(p, l, repaired.Dead...)
			count += repaired.Count
		}
		return count, nil
	})
}

// Seek implements [rheo.Store].
func (k *kvStore) Seek(ctx context.Context, streamName, name string, after []int64) error {
	return k.changeGroup(ctx, streamName, name, func(g *group) { g.resetLedgers(after) })
}

func (g *group) resetLedgers(after []int64) {
	for p, cursor := range after {
		cursor = max(cursor, g.stream.getBounds(p).First-1)
		g.putLedger(p, ledger.New(cursor))
		g.removeDeadLetters(p, store.Range{From: cursor + 1, To: math.MaxInt64})
	}
}
