package pgstore

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// A due event must leave the scheduled table and enter the log atomically, or a crash could lose or duplicate it. One
// statement does both, under the partitions' locks. It takes only the rows that still have the version that the caller
// read, so a second process finds nothing left.

// AppendScheduled implements [rheo.Scheduler].
func (p *pgStore) AppendScheduled(ctx context.Context, name string, scheduled []rheo.ScheduledEvent) (taken int, err error) {
	columns, err := newEventColumns(storeparts.EventsOf(scheduled))
	if err != nil || len(scheduled) == 0 {
		return 0, err
	}
	events, err := collectEvents([]*appendCall{{columns: columns}})
	if err != nil {
		return 0, err
	}
	err = p.withStream(ctx, name, func(s *stream) (err error) {
		taken, err = p.moveScheduled(ctx, s, scheduled, newLogWrite(events, store.AppendRequest{}))
		return err
	})
	if err != nil || taken == 0 {
		return 0, err
	}
	p.announce(&notice{Stream: name, Types: countTypes(storeparts.EventsOf(scheduled))})
	return taken, nil
}

// moveScheduled retries writeScheduled in two rare cases: when events from users' transactions must enter the log
// first, and when the log already has some of the IDs.
func (p *pgStore) moveScheduled(ctx context.Context, s *stream, scheduled []rheo.ScheduledEvent, w *logWrite) (int, error) {
	yields := true
	var existing []rheo.Event
	for {
		if _, err := withoutExisting(w.events, existing); err != nil {
			return 0, err
		}
		taken, writeErr := p.writeScheduled(ctx, s, scheduled, w, yields)
		switch {
		case errors.Is(writeErr, errStagedFirst):
			if err := s.mover.MoveAll(ctx); err != nil {
				return 0, err
			}
			yields = false
		case hasCode(writeErr, codeUnique):
			known := len(existing)
			if err := p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) { p.queueFindExisting(batch, s, w.events, &existing) }); err != nil {
				return 0, err
			}
			if len(existing) <= known {
				return 0, writeErr
			}
		default:
			return taken, writeErr
		}
	}
}

// writeScheduled moves the events that are still scheduled into the log in one round trip, and counts them.
func (p *pgStore) writeScheduled(ctx context.Context, s *stream, scheduled []rheo.ScheduledEvent, w *logWrite, yields bool) (taken int, err error) {
	versions := make([]string, len(w.events))
	isNew := make([]bool, len(w.events))
	for i, e := range w.events {
		versions[i] = scheduled[e.row].Version
		isNew[i] = e.existing == nil
	}
	first := &scheduled[0]
	last := &scheduled[len(scheduled)-1]
	arguments := append([]any{s.id, yields, first.At, first.Version, last.At, last.Version, versions, isNew}, w.columns.columnArguments()...)
	locked := make(map[int32]int64)
	var hasYielded bool
	err = p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		batch.Queue(p.sql("follow_indexes"))
		batch.Queue(p.sql("append_lock"), s.id, w.partitions).Query(readNumbers(locked))
		batch.Queue(p.sql("append_scheduled"), arguments...).QueryRow(scanRow(new(bool), &hasYielded, &taken))
	})
	switch {
	case err != nil:
		return 0, err
	case len(locked) < len(w.partitions):
		return 0, p.dropStream(s)
	case hasYielded:
		return 0, errStagedFirst
	}
	return taken, nil
}
