package pgstore

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
)

// NextScheduled implements [rheo.Scheduler].
func (p *pgStore) NextScheduled(ctx context.Context, streams []string) (next map[string]time.Time, now time.Time, err error) {
	return p.findNextScheduled(ctx, streams, nil)
}

// PollScheduled implements storeparts.SchedulePoller.
func (p *pgStore) PollScheduled(ctx context.Context, streams []string, within time.Duration) (next map[string]time.Time, now time.Time, err error) {
	micros := within.Microseconds()
	return p.findNextScheduled(ctx, streams, &micros)
}

// findNextScheduled looks ahead without a limit if withinMicros is nil.
func (p *pgStore) findNextScheduled(ctx context.Context, streams []string, withinMicros *int64) (map[string]time.Time, time.Time, error) {
	if err := p.begin(ctx); err != nil {
		return nil, time.Time{}, err
	}
	const few = 10
	if len(streams) > few {
		all, err := p.findAllScheduled(ctx, len(streams)+1, withinMicros)
		if err != nil || all.streams <= len(streams) {
			return all.selectStreams(streams), all.now, err
		}
	}
	var found dueTimes
	err := p.pool.withRetries(ctx, func(conn *pgx.Conn) (bool, error) { // a single statement needs no BEGIN or COMMIT
		rows, _ := conn.Query(ctx, p.sql("scheduled_next"), streams, p.readTestTime(), withinMicros) // readRows returns the error
		err := found.readRows(rows)
		return canRetry(err), storeError(ctx, err, reading)
	})
	return found.next, found.now, err
}

// findAllScheduled lists up to limit streams that have scheduled events, which is cheaper than checking many streams
// that have none.
func (p *pgStore) findAllScheduled(ctx context.Context, limit int, withinMicros *int64) (found dueTimes, err error) {
	err = p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(p.sql("lookups_begin"))
		batch.Queue(p.sql("scheduled_next_all"), limit, p.readTestTime(), withinMicros).Query(found.readRows)
	})
	return found, err
}

// readTestTime returns nil unless a test has replaced the clock.
func (p *pgStore) readTestTime() *time.Time {
	micros := p.clock.NowParameter()
	if micros == nil {
		return nil
	}
	now := time.UnixMicro(*micros)
	return &now
}

// dueTimes is the result of scheduled_next.sql or scheduled_next_all.sql.
type dueTimes struct {
	next    map[string]time.Time
	now     time.Time
	streams int // includes deleted streams, and streams with nothing due
}

func (d *dueTimes) readRows(rows pgx.Rows) error {
	*d = dueTimes{next: make(map[string]time.Time)}
	var name *string
	var at *time.Time
	_, err := pgx.ForEachRow(rows, []any{&name, &at}, func() error {
		if name != nil && *name == "" {
			d.now = at.UTC()
			return nil
		}
		d.streams++
		if name != nil && at != nil {
			d.next[*name] = at.UTC()
		}
		return nil
	})
	return err
}

func (d *dueTimes) selectStreams(names []string) map[string]time.Time {
	next := make(map[string]time.Time)
	for _, name := range names {
		if due, ok := d.next[name]; ok {
			next[name] = due
		}
	}
	return next
}
