package jobs

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// On PostgreSQL, one statement starts many jobs, and another saves many successes. They are only shortcuts: they skip
// locked rows, so that no job waits for another's transaction, and a job that they haven't changed takes the ordinary
// path, whatever the reason was.

// rowUpdate is one job in the parameter of start_many or succeed_many.
type rowUpdate struct {
	ID        string  `json:"id"`
	Version   int64   `json:"new_version"`
	From      int64   `json:"old_version,omitempty"`
	Result    *string `json:"result,omitempty"`
	Group     string  `json:"consumer_group,omitempty"`
	Attempt   int     `json:"attempt"`
	Partition int     `json:"part"`
	Sequence  int64   `json:"seq"`

	isDone bool
}

// maxSharedResult keeps the parameter of succeed_many small.
const maxSharedResult = 16 << 10

// newShortcut returns the combiner for start_many or succeed_many.
func (db *database) newShortcut(statement string) *combiner[*rowUpdate] {
	return newCombiner(func(ctx context.Context, take func() []*rowUpdate) error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), saveGrace)
		defer cancel()
		updates := take()
		byVersion := make(map[int64]*rowUpdate, len(updates))
		for _, update := range updates {
			byVersion[update.Version] = update
		}
		parameters := []any{string(rheo.JSON(updates)), time.Now().UnixMicro()}
		return db.direct().query(ctx, statement, parameters, func(row storeparts.Row) error {
			var version int64
			if err := row.Scan(&version); err != nil {
				return err
			}
			byVersion[version].isDone = true
			return nil
		})
	})
}

// startWaiting starts a job if it is queued or retrying, and reports whether it is known to have done so.
func (db *database) startWaiting(ctx context.Context, d *rheo.Delivery, version int64) (bool, error) {
	if db.dialect != postgres {
		return db.update(ctx, "start", d.ID, version, d.Attempt, d.Partition, d.Sequence, time.Now().UnixMicro(), d.Group)
	}
	update := &rowUpdate{ID: d.ID, Version: version, Group: d.Group, Attempt: d.Attempt, Partition: d.Partition, Sequence: d.Sequence}
	return db.starts.write(ctx, update) == nil && update.isDone, nil
}

// saveWithOthers reports whether the shortcut is known to have saved the change.
func (db *database) saveWithOthers(ctx context.Context, c *change) bool {
	if db.dialect != postgres || c.status != Succeeded || c.result != nil && len(*c.result) > maxSharedResult {
		return false
	}
	update := &rowUpdate{ID: c.id, Version: c.to, From: c.from, Result: c.result}
	return db.successes.write(ctx, update) == nil && update.isDone
}
