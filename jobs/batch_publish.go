package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
)

// publishReady publishes those of the waiting jobs whose members have finished.
func (q *queue) publishReady(ctx context.Context, ids []string) (hasPublished bool, err error) {
	listing, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	ready, err := q.byPriority[Normal].table.ListReady(listing, ids)
	if err != nil {
		return false, err
	}
	for _, r := range ready {
		c := q.find(r.Stream)
		if c == nil || c.known.Load() == nil || c.known.Load().ID != r.StreamID {
			continue
		}
		isReady, publishErr := c.publishWaiting(ctx, r)
		hasPublished = hasPublished || isReady // even if the outcome is unknown, or another process was first
		if errors.Is(publishErr, rheo.ErrUnavailable) {
			return hasPublished, publishErr
		}
		err = errors.Join(err, publishErr) // one batch's trouble doesn't hold up the others
	}
	return hasPublished, err
}

// publishWaiting gives a waiting job its event, unless a member has been retried since the row was listed.
func (c *class) publishWaiting(ctx context.Context, r *jobtable.Row) (isReady bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	counts, err := c.table.CountMembers(ctx, r.ID)
	batch := newBatch(counts)
	if err != nil || batch.Unfinished > 0 {
		return false, err
	}
	event := WithBatch(rheo.Event(r.Event(1)), batch)
	event.Timestamp = time.Now()
	return true, c.client.Pool.RunLocking(ctx, func(ctx context.Context, tx jobtable.Tx) error {
		isReleased, err := c.table.ReleaseWaiting(ctx, tx, r, event.Metadata, event.Timestamp)
		if err != nil || !isReleased {
			return err
		}
		return c.stream.AppendTx(ctx, newIDsTx{tx.(rheo.Tx)}, event)
	})
}
