package jobs

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/internal/timing"
)

// A job is marked as failed before OnLastFailure runs, and its event becomes a dead letter only afterwards. If the worker
// crashes in between, the job runs again. Until its event has ended, a failed member is therefore unsettled, and counts
// as unfinished.

// A consumer normally stores a handler's result within settleTime.
const (
	settleTime     = 250 * time.Millisecond
	settleInterval = 30 * time.Millisecond
)

// countRows counts the members of a last job by their statuses alone.
func countRows(ctx context.Context, last *jobtable.Row) (Batch, error) {
	byStatus, err := last.Table.CountMembers(ctx, last.ID)
	return newBatch(byStatus), err
}

// countMembers returns the true counts. If only failed members that a worker still has are in the way, it waits for
// their dead letters until the deadline.
func countMembers(ctx context.Context, client *rheo.Client, last *jobtable.Row, deadline time.Time) (Batch, error) {
	var settled Batch
	for {
		batch, err := countRows(ctx, last)
		if err != nil || batch.Failed == 0 || batch == settled {
			return batch, err
		}
		unsettled, err := listUnsettled(ctx, client, last, batch.Unfinished == 0)
		switch {
		case err != nil || batch.Unfinished > 0:
		case len(unsettled) == 0:
			settled = batch // count again, because a failed member may have run once more in the meantime
			continue
		case slices.Contains(unsettled, jobtable.InFlight) && time.Now().Before(deadline):
			timing.WaitUnlessEnded(settleInterval, ctx.Done())
			continue
		}
		batch.Failed = max(batch.Failed-len(unsettled), 0)
		batch.Unfinished += len(unsettled)
		return batch, err
	}
}

// listUnsettled returns the fates of unsettled members. It starts with the latest failures, and ends with the first page
// that has any, or with the very first unless mustBeSure is true.
func listUnsettled(ctx context.Context, client *rheo.Client, last *jobtable.Row, mustBeSure bool) (unsettled []jobtable.FateKind, err error) {
	byGroup, err := last.Table.ListFailed(ctx, last.ID)
	for _, failed := range byGroup {
		group := client.Stream(failed[0].Stream).Group(failed[0].Group)
		info, err := group.Info(ctx)
		if err != nil && !errors.Is(err, rheo.ErrNotFound) {
			return nil, err
		}
		failed = slices.DeleteFunc(failed, func(r *jobtable.Row) bool { // which saves reading most dead letters
			return r.Partition >= len(info.Partitions) || r.Sequence <= info.Partitions[r.Partition].Frontier
		})
		for page := range slices.Chunk(failed, jobtable.ListSize) {
			fates, err := rheohook.Jobs.FindFates(group, ctx, page)
			if err != nil && !errors.Is(err, rheo.ErrNotFound) { // the events of a deleted stream are gone
				return nil, err
			}
			for _, f := range fates {
				if f.Kind < jobtable.Dead {
					unsettled = append(unsettled, f.Kind)
				}
			}
			if len(unsettled) > 0 || !mustBeSure {
				break
			}
		}
	}
	return unsettled, err
}
