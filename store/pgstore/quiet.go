package pgstore

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
)

// findAllScheduled is NextScheduled for many streams. It finds the streams that have scheduled events, in place of looking at each. If there are
// more of them than the caller has named, that is no gain, and ok is false.
func (p *pgStore) findAllScheduled(ctx context.Context, streams []string) (next map[string]time.Time, now time.Time, ok bool, err error) {
	firsts := make(map[string]time.Time)
	err = p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(p.sql("lookups_begin"))
		batch.Queue(p.sql("scheduled_next_all"), len(streams)+1).Query(func(rows pgx.Rows) error {
			var name *string
			var due time.Time
			tag, err := pgx.ForEachRow(rows, []any{&name, &due}, func() error {
				if name != nil {
					firsts[*name] = due.UTC()
				}
				return nil
			})
			ok = tag.RowsAffected() <= int64(len(streams))
			return err
		})
		batch.Queue("SELECT clock_timestamp()").QueryRow(scanRow(new(bool), &now))
	})
	if p.options.Clock != nil {
		now = p.options.Clock.Now()
	}
	next = make(map[string]time.Time)
	for _, name := range streams {
		if due, found := firsts[name]; found {
			next[name] = due
		}
	}
	return next, now.UTC(), ok, err
}
