package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/internal/timing"
)

// publishReady publishes those of the waiting jobs whose members have finished.
func (q *queue) publishReady(ctx context.Context, ids []string) (hasPublished bool, err error) {
	return q.publishBatches(ctx, ids, batchCheck{deadline: time.Now().Add(settleTime)})
}

// publishReadyOnce is for a consumer that the queue hasn't made, where no later check follows. The dead letter of the
// caller's own member is stored only after it has returned, so the last job's start has to wait for that.
func (q *queue) publishReadyOnce(ctx context.Context, id string) (hasPublished bool, err error) {
	return q.publishBatches(ctx, []string{id}, batchCheck{deadline: time.Now().Add(2 * time.Second), trustsRows: true})
}

type batchCheck struct {
	deadline   time.Time // of all waits for a consumer to store a result
	trustsRows bool      // unsettled members count as failed
}

func (q *queue) publishBatches(ctx context.Context, ids []string, check batchCheck) (hasPublished bool, err error) {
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
		isReady, publishErr := c.publishWaiting(ctx, r, check)
		hasPublished = hasPublished || isReady // even if the outcome is unknown, or another process was first
		if errors.Is(publishErr, rheo.ErrUnavailable) {
			return hasPublished, publishErr
		}
		err = errors.Join(err, publishErr) // one batch's trouble doesn't hold up the others
	}
	return hasPublished, err
}

// publishWaiting gives a waiting job its event, unless a member turns out to be unfinished.
func (c *class) publishWaiting(ctx context.Context, r *jobtable.Row, check batchCheck) (isReady bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	var batch Batch
	if check.trustsRows {
		batch, err = countRows(ctx, r)
	} else {
		batch, err = countMembers(ctx, c.stream.Client(), r, check.deadline)
	}
	if err != nil || batch.Unfinished > 0 {
		return false, err
	}
	if !r.IsUnpublished() {
		return c.redeliverWaiting(ctx, r, check.deadline)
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

// redeliverWaiting replays the event of a last job that has had to wait again. It leaves an unfinished event alone,
// because its delivery may be starting the job.
func (c *class) redeliverWaiting(ctx context.Context, r *jobtable.Row, deadline time.Time) (isRedelivered bool, err error) {
	rows := []*jobtable.Row{r}
	fates, err := rheohook.Jobs.FindFates(c.group, ctx, rows)
	for err == nil && fates[0].Kind == jobtable.InFlight && time.Now().Before(deadline) { // for the acknowledgement
		timing.WaitUnlessEnded(settleInterval, ctx.Done())
		fates, err = rheohook.Jobs.FindFates(c.group, ctx, rows)
	}
	switch {
	case err != nil, fates[0].Kind < jobtable.Dead, fates[0].Kind == jobtable.Erased:
		return false, err
	case fates[0].Kind != jobtable.Dead && !fates[0].IsInLog:
		retry := &Plan{client: c.stream.Client()}
		return true, retry.publishAgain(ctx, c.stream, r, new(Outcome))
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), saveGrace) // or a shutdown would leave the claim unused
	defer cancel()
	claimed, _, err := jobtable.TryEdits(ctx, rows, func(r *jobtable.Row) bool { return r.ClaimReplay(2 * saveGrace) })
	if len(claimed) == 0 {
		return false, err
	}
	return true, rheohook.Jobs.Reopen(c.group, ctx, fates)
}
