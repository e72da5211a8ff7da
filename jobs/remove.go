package jobs

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/errkind"
)

// RemoveOld deletes the jobs that finished at least age ago, and returns the number deleted. Call it regularly, because
// the stream's retention doesn't touch the table. It works in small steps, so running jobs don't have to wait.
//
// A cancelled or erased job stays until the table's consumer has skipped its event or noticed that it is gone, which
// can take many short drains. Once a job's row is gone, nothing says that it has finished, so a replay or redrive of
// its event runs it again. Choose an age above the stream's MaxAge to rule out a replay.
func (t *Table[X]) RemoveOld(ctx context.Context, age time.Duration) (int64, error) {
	removed, err := t.queue.db.removeOld(ctx, age)
	return removed, explainError("remove old jobs", err, rheo.ErrAmbiguous)
}

func (db *database) removeOld(ctx context.Context, age time.Duration) (removed int64, err error) {
	if age < 0 {
		return 0, errkind.Invalidf("age", "is %v, must not be negative", age)
	}
	before := time.Now().Add(-age).UnixMicro()
	if err := db.removeFreeKeys(ctx); err != nil { // first, so that no key names a missing job
		return 0, err
	}
	for _, status := range []Status{Succeeded, Failed, Cancelled} {
		for hasMore := true; hasMore; {
			ids, err := db.direct().readStrings(ctx, "list_old", string(status), before, listSize)
			if err != nil {
				return removed, err
			}
			rows, err := db.updateList(ctx, "remove_old", ids, before)
			removed += rows
			if err != nil {
				return removed, err
			}
			hasMore = len(ids) == listSize
		}
	}
	return removed, nil
}
