package pgstore

import (
	"context"
	"fmt"
	"math"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// Deleting a billion events in one transaction would take hours and block other calls, so a deletion has two phases. A
// short transaction clears the name of the stream or group, which makes it invisible to every call. Its rows are then
// removed in steps of 2,000. If that cleanup is interrupted, any later deletion or Trim continues it, which is why its
// errors can often be ignored.

// DeleteStream implements [rheo.Store].
func (p *pgStore) DeleteStream(ctx context.Context, name string) error {
	if err := p.begin(ctx); err != nil {
		return err
	}
	var id int64
	var found bool
	err := p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		batch.Queue(p.sql("stream_delete"), name).QueryRow(scanRow(&found, &id))
		p.queueDisable(batch)
	})
	if err != nil {
		return err
	}
	p.streams.Delete(name)
	p.forgetGroupsOf(name)
	p.notifyWatchers(name)
	if !found {
		// The caller may be retrying an interrupted deletion.
		_ = p.removeDeleted(ctx, nil, math.MaxInt)
		return storeparts.ErrNoStream
	}
	if err := p.finishDeletion(ctx, id); err != nil {
		return err
	}
	_ = p.removeDeleted(ctx, nil, stepsForOthers)
	return nil
}

// stepsForOthers limits how much work a call spends on deletions that other calls started.
const stepsForOthers = 20

// finishDeletion removes the remaining rows of a deleted stream, or of a stream's deleted groups.
func (p *pgStore) finishDeletion(ctx context.Context, stream int64) error {
	if err := p.removeDeleted(ctx, &stream, math.MaxInt); err != nil {
		return fmt.Errorf("%w: it is deleted, but some of its data is left; the next deletion or Trim removes it: %w", rheo.ErrAmbiguous, err)
	}
	return nil
}

// DeleteGroup implements [rheo.Store].
func (p *pgStore) DeleteGroup(ctx context.Context, streamName, name string) error {
	return p.withStream(ctx, streamName, func(s *stream) error { return p.deleteGroup(ctx, s, name) })
}

func (p *pgStore) deleteGroup(ctx context.Context, s *stream, name string) error {
	var found bool
	err := p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		batch.Queue(p.sql("group_delete"), s.id, name).QueryRow(scanRow(&found, nil))
		p.queueDisable(batch)
	})
	if err != nil {
		return err
	}
	p.groups.Delete(groupKey{s.name, name})
	if !found {
		_ = p.finishDeletion(ctx, s.id) // the caller may be retrying an interrupted deletion
		return p.explainMissing(ctx, s, storeparts.ErrNoGroup)
	}
	p.notifyWatchers(s.name)
	return p.finishDeletion(ctx, s.id)
}

// queueDisable removes the cursors of deleted groups and the partitions of deleted streams. After that, their cached
// IDs stop working, and a user transaction that has acknowledged their events can't commit.
func (p *pgStore) queueDisable(batch *pgx.Batch) {
	batch.Queue(p.sql("deleted_groups"))
	batch.Queue(p.sql("deleted_ledgers"))
	batch.Queue(p.sql("deleted_partitions"))
}

// removeDeleted cleans up after deleted streams and groups, in at most the given number of steps. A non-nil stream
// restricts the cleanup to that stream and its groups.
func (p *pgStore) removeDeleted(ctx context.Context, stream *int64, steps int) error {
	var streams, groups []int64
	var hasScheduled bool
	err := p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		// Other processes may have created a group or committed events while the stream was being deleted.
		p.queueDisable(batch)
		batch.Queue(p.sql("deleted_pending"), false)
		batch.Queue(p.sql("deleted_find"), stream).QueryRow(func(row pgx.Row) error { return row.Scan(&streams, &groups) })
		p.queueRemoveScheduled(batch, &hasScheduled)
	})
	for ; err == nil && hasScheduled && steps > 0; steps-- {
		err = p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) { p.queueRemoveScheduled(batch, &hasScheduled) })
	}
	if err != nil || len(streams)+len(groups) == 0 {
		return err
	}
	for _, id := range groups {
		steps, err = p.removeDeletedLimits(ctx, id, steps)
		if err != nil || steps == 0 {
			return err
		}
		steps, err = p.removeRest(ctx, id, steps, p.sql("deleted_group"), p.sql("rows/deleted_queued"), p.sql("deleted_dead_letters"))
		if err != nil || steps == 0 {
			return err
		}
	}
	for _, id := range streams {
		steps, err = p.removeRest(ctx, id, steps, p.sql("deleted_stream"), p.sql("deleted_kept"), p.sql("deleted_events"))
		if err != nil || steps == 0 {
			return err
		}
	}
	return nil
}

// removeRest runs each statement until it finds no more rows, and then runs last, which removes the stream's or group's
// own row. It returns the number of steps left.
func (p *pgStore) removeRest(ctx context.Context, id int64, steps int, last string, statements ...string) (left int, err error) {
	for _, statement := range statements {
		steps, err = p.removeRows(ctx, statement, id, steps)
		if err != nil || steps == 0 {
			return steps, err
		}
	}
	return steps, p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) { batch.Queue(last, id) })
}

// removeRows deletes a stream's or group's rows page by page, and returns the number of steps left. It starts over
// until a whole scan finds nothing, because a row that is updated concurrently can escape the first scan.
func (p *pgStore) removeRows(ctx context.Context, statement string, id int64, steps int) (left int, err error) {
	const limit = 2000
	for after := beforeAll; steps > 0; steps-- {
		last, found, err := p.runPage(ctx, statement, id, after, limit)
		if err != nil || !found && after == beforeAll {
			return steps, err
		}
		after = last
	}
	return 0, nil
}
