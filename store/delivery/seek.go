package delivery

import (
	"context"
	"errors"
	"math"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/waiting"
)

// A seek moves a group to another position by replacing each ledger with a new one that has no leases or retries.
//
// One case needs care. Suppose that retention has trimmed the log to start at 100, but has retained a copy of event 40
// because this group hasn't finished it. After a seek to 30, the new cursor is 99, since trimmed events can't be
// delivered as new events. Event 40 must therefore be reopened in the new ledger.
//
// A seek is also how you recover from a damaged ledger, so it must not fail on one; see TestSeekRepairsADamagedLedger.
// pgstore's seek_cursor.sql and redisstore's seek_group.lua duplicate this logic.

// Seek implements [rheo.Store]. The group continues in partition p after the sequence after[p].
func (e *Engine) Seek(ctx context.Context, stream, group string, after []int64) error {
	return e.changeGroup(ctx, stream, group, func(g *Group) error {
		if err := storeparts.CheckPartitions(len(after), len(g.partitions)); err != nil {
			return err
		}
		q := newRepairQuery(g.allPartitions)
		// Resets makes the step accept a damaged ledger.
		q.Resets = true
		return g.updateLedgers(ctx, q, func(ctx context.Context, s *step) error {
			s.write.Wakes = true
			for _, c := range s.ledgers {
				moved, err := s.moveLedger(ctx, c, after[c.Partition])
				if err != nil {
					return err
				}
				c.Ledger = moved
				c.isChanged = true
				// Events after the new cursor will be redelivered, so remove their dead letters.
				c.Revived = []store.Range{{From: c.Ledger.Cursor() + 1, To: math.MaxInt64}}
			}
			return nil
		})
	})
}

func (s *step) moveLedger(ctx context.Context, c *Change, after int64) (*ledger.Ledger, error) {
	lastTrimmed := c.First - 1
	moved := ledger.New(max(after, lastTrimmed))
	finishedThrough := max(after, c.Ledger.Frontier()) // the frontier is the committed offset
	if finishedThrough >= lastTrimmed {                // no trimmed event stays open
		return moved, nil
	}
	var retained []int64
	rows, err := s.rowsOf(c)
	if err == nil {
		retained, err = waiting.OpenIn(ctx, c.Ledger, rows, after+1, lastTrimmed)
	}
	// If the store can't read the waiting rows, seek anyway, without reopening any trimmed events.
	isUnreadable := errors.Is(err, rheo.ErrRefused)
	if err != nil && !isUnreadable {
		return nil, err
	}
	err = moved.ReopenEach(storeparts.LedgerRanges(storeparts.RangesOf(retained)), 0)
	return moved, err
}
