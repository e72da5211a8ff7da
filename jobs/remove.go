package jobs

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// RemoveOld deletes the jobs that finished at least age ago, and returns the number deleted. Call it regularly for a table
// from [New], because the stream's retention doesn't touch the rows. It works in small steps, so running jobs don't have to wait.
//
// A cancelled or erased job stays until the table's consumer has skipped its event or noticed that it is gone, which
// can take many short drains, and a member stays until its batch has finished. Once a job's row is gone, nothing says that it has finished, so a replay or redrive of
// its event runs it again. Choose an age above the stream's MaxAge to rule out a replay.
func (t *Table[X]) RemoveOld(ctx context.Context, age time.Duration) (int64, error) {
	removed, err := t.own.removeOld(ctx, age)
	return removed, wrapError("remove old jobs", err)
}

func (c *class) removeOld(ctx context.Context, age time.Duration) (removed int64, err error) {
	if age < 0 {
		return 0, errkind.Invalidf("age", "is %v, must not be negative", age)
	}
	before := time.Now().Add(-age)
	sources, err := c.listSources(ctx)
	if err != nil {
		return 0, err
	}
	if err := c.table.RemoveFreeKeys(ctx); err != nil {
		return 0, err
	}
	for _, source := range sources {
		n, err := c.table.RemoveOld(ctx, source.Stream.ID, before, c.table.DropAwaited)
		removed += n
		if err != nil {
			return removed, err
		}
	}
	return removed, nil
}

// keepRemoving is the [task] that cleans up a queue from Open. Each step ends at the first page of which nothing may go, so
// that rows that have to stay cost next to nothing.
func (c *companion) keepRemoving(ctx context.Context) error {
	all := jobtable.NewRemovals()
	c.repeat(ctx, sweepInterval, "cannot remove old jobs; trying again", func() (err error) {
		removed := int64(1)
		for next := all; removed > 0 && len(next) > 0 && err == nil; {
			removed, next, err = c.removeExpired(ctx, next)
		}
		return err
	})
	return nil
}

// removeAllExpired is for a drain, which can't leave the rest to a later step.
func (c *companion) removeAllExpired(ctx context.Context) (err error) {
	for next := jobtable.NewRemovals(); len(next) > 0 && err == nil; {
		_, next, err = c.removeExpired(ctx, next)
	}
	if jobtable.IsRefusal(err) { // the jobs have run nevertheless
		c.warn(ctx, "cannot remove old jobs", err)
		return nil
	}
	return err
}

func (c *companion) removeExpired(ctx context.Context, removals []*jobtable.Removal) (removed int64, next []*jobtable.Removal, err error) {
	maxAge := time.Duration(c.maxAge.Load())
	if maxAge <= 0 {
		return 0, nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	stream, err := c.findStream(ctx)
	if err != nil {
		return 0, nil, err
	}
	return c.table.RemovePage(ctx, stream.ID, time.Now().Add(-maxAge), removals, c.chooseExpired)
}

func (c *companion) chooseExpired(ctx context.Context, rows []*jobtable.Row) ([]*jobtable.Row, error) {
	rows = slices.DeleteFunc(rows, func(r *jobtable.Row) bool { return r.Group != c.group.Name() || r.HasFailedWithoutLetter() })
	rows, err := c.table.DropAwaited(ctx, rows)
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	return rheohook.Jobs.DropDeliverable(c.group, ctx, rows)
}
