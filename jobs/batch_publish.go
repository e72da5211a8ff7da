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
	client := q.byPriority[Normal].stream.Client()
	deadline := time.Now().Add(settleTime) // for all batches together
	return q.publishCounted(ctx, ids, func(ctx context.Context, last *jobtable.Row) (Batch, error) {
		return countMembers(ctx, client, last, deadline)
	})
}

type countFunc func(ctx context.Context, last *jobtable.Row) (Batch, error)

func (q *queue) publishCounted(ctx context.Context, ids []string, count countFunc) (hasPublished bool, err error) {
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
		isReady, publishErr := c.publishWaiting(ctx, r, count)
		hasPublished = hasPublished || isReady // even if the outcome is unknown, or another process was first
		if errors.Is(publishErr, rheo.ErrUnavailable) {
			return hasPublished, publishErr
		}
		err = errors.Join(err, publishErr) // one batch's trouble doesn't hold up the others
	}
	return hasPublished, err
}

// publishWaiting gives a waiting job its event, unless a member turns out to be unfinished.
func (c *class) publishWaiting(ctx context.Context, r *jobtable.Row, count countFunc) (isReady bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	batch, err := count(ctx, r)
	if err != nil || batch.Unfinished > 0 {
		return false, err
	}
	if !r.IsUnpublished() { // it has had to wait again, so we complete its retry, which a shutdown must not cut in two
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), saveGrace)
		defer cancel()
		retry := &Plan{client: c.stream.Client()}
		return true, retry.retryInGroup(ctx, c.group, []*jobtable.Row{r}, new(Outcome))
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
