package delivery

import (
	"context"
	"errors"
	"math"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file moves a group to another position. A seek replaces each ledger with a new one, which has no leases and no
// retries.
//
// One case needs care. Retention has trimmed the log to begin at 100, but has kept event 40, which is still open for this group. After a seek to 30,
// the new cursor is 99, because the events up to there cannot come again as new ones. So event 40 must be open in the new ledger, too.
//
// A seek is also the way out of a damaged ledger, so it must not fail on one. TestSeekRepairsADamagedLedger checks that.
// Twins: pgstore's seek_cursor.sql and redisstore's seek_group.lua.

// Seek implements [rheo.Store]. The group continues in partition p after the sequence after[p].
func (e *Engine) Seek(ctx context.Context, stream, group string, after []int64) error {
	return e.changeGroup(ctx, stream, group, func(g *Group) error {
		if err := storekit.CheckPartitions(len(after), len(g.partitions)); err != nil {
			return err
		}
		q := newRepairQuery(g.allPartitions)
		// That query guards against concurrent acknowledgements and trims. With Resets, it also accepts a damaged ledger.
		q.Resets = true
		return g.updateLedgers(ctx, q, func(ctx context.Context, s *step) error {
			s.write.Wakes = true // tell consumers to look for events
			for _, c := range s.ledgers {
				moved, err := s.moveLedger(ctx, c, after[c.Partition])
				if err != nil {
					return err
				}
				c.Ledger = moved
				c.isChanged = true
				// The events after the new cursor will be delivered again, so their dead letters are removed.
				c.Revived = []store.Range{{From: c.Ledger.Cursor() + 1, To: math.MaxInt64}}
			}
			return nil
		})
	})
}

// moveLedger returns the ledger of a partition after a seek.
func (s *step) moveLedger(ctx context.Context, c *Change, after int64) (*ledger.Ledger, error) {
	lastTrimmed := c.First - 1
	moved := ledger.New(max(after, lastTrimmed))
	finishedThrough := max(after, c.Ledger.Frontier()) // the frontier is the committed offset
	if finishedThrough >= lastTrimmed {                // no trimmed event stays open
		return moved, nil
	}
	var kept []int64
	rows, err := s.rowsOf(c) // open events that wait outside the ledger
	if err == nil {
		kept, err = waiting.OpenIn(ctx, c.Ledger, rows, after+1, lastTrimmed)
	}
	isUnreadable := errors.Is(err, rheo.ErrRefused) // for example, the store does not support those rows; then no trimmed event stays open
	if err != nil && !isUnreadable {
		return nil, err
	}
	err = moved.ReopenEach(storekit.LedgerRanges(storekit.RangesOf(kept)), 0)
	return moved, err
}
