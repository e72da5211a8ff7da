package jobs

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
)

// RemoveOld deletes the jobs that finished at least age ago, and returns the number deleted. Call it regularly, because
// the stream's retention doesn't touch the table. It works in small steps, so running jobs don't have to wait.
//
// A cancelled or erased job stays until the table's consumer has skipped its event or noticed that it is gone, which
// can take many short drains. Once a job's row is gone, nothing says that it has finished, so a replay or redrive of
// its event runs it again. Choose an age above the stream's MaxAge to rule out a replay.
func (t *Table[X]) RemoveOld(ctx context.Context, age time.Duration) (int64, error) {
	removed, err := t.queue.removeOld(ctx, age)
	return removed, wrapError("remove old jobs", err)
}

func (q *queue) removeOld(ctx context.Context, age time.Duration) (removed int64, err error) {
	if age < 0 {
		return 0, errkind.Invalidf("age", "is %v, must not be negative", age)
	}
	before := time.Now().Add(-age)
	sources, err := q.listSources(ctx)
	if err != nil {
		return 0, err
	}
	if err := q.table.RemoveFreeKeys(ctx); err != nil {
		return 0, err
	}
	for _, source := range sources {
		n, err := q.table.RemoveOld(ctx, source.Stream.ID, before)
		removed += n
		if err != nil {
			return removed, err
		}
	}
	return removed, nil
}
