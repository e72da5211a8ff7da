package sqlitestore

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// Scheduled events have their own table. A due event is appended in the same transaction that deletes its row, so a
// crash can neither lose nor duplicate it.

// changeSchedule calls change in a write transaction, after checking there that the stream still exists.
func (s *sqliteStore) changeSchedule(
	ctx context.Context, r store.ScheduleRequest, change func(ctx context.Context, tx *transaction, st *stream) error,
) error {
	st, err := s.readStream(ctx, r.Stream)
	if err == nil {
		err = storeparts.CheckPartitions(r.Partitions, st.config.Partitions)
	}
	if err != nil {
		return err
	}
	return s.write(ctx, func(ctx context.Context, tx *transaction) error {
		if _, err := tx.loadPartition(ctx, st, 0); err != nil {
			return err
		}
		return change(ctx, tx, st)
	})
}

// Schedule implements [rheo.Scheduler].
func (s *sqliteStore) Schedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) error {
	rows, err := newRows(storeparts.EventsOf(events))
	if err != nil {
		return err
	}
	return s.changeSchedule(ctx, r, func(ctx context.Context, tx *transaction, st *stream) error {
		var args []any
		for from, to := range splitIntoBatches(len(rows), rows) {
			args = args[:0]
			for i := from; i < to; i++ {
				e := &events[i]
				row := &rows[i]
				args = append(args,
					st.id, e.Key, e.Name, e.At.UnixMicro(), e.Version, e.Partition, e.ID, row.timestamp, e.Type, row.metadata, string(row.payload))
			}
			if _, err := tx.write(ctx, scheduleBatchNames[to-from], args...); err != nil {
				return err
			}
		}
		return nil
	})
}

// findWaiting returns the events that are still scheduled, with their IDs filled in, and a JSON array of their rowids.
func (t *transaction) findWaiting(ctx context.Context, s *stream, events []rheo.ScheduledEvent) (waiting []rheo.Event, rows string, err error) {
	var numbers []int64
	for i := range events {
		var row int64
		e := events[i].Event
		found, err := t.queryRow(ctx, "find-scheduled", []any{&row, &e.ID}, s.id, e.Key, events[i].Name, events[i].Version)
		if err != nil {
			return nil, "", err
		}
		if found {
			waiting = append(waiting, e)
			numbers = append(numbers, row)
		}
	}
	return waiting, string(rheo.JSON(numbers)), nil
}

// Unschedule implements [rheo.Scheduler].
func (s *sqliteStore) Unschedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) (ids []string, err error) {
	var waiting []rheo.Event
	err = s.changeSchedule(ctx, r, func(ctx context.Context, tx *transaction, st *stream) (err error) {
		var rows string
		waiting, rows, err = tx.findWaiting(ctx, st, events)
		if len(waiting) > 0 {
			_, err = tx.write(ctx, "unschedule", rows)
		}
		return err
	})
	for i := 0; i < len(waiting) && err == nil; i++ {
		ids = append(ids, waiting[i].ID)
	}
	return ids, err
}

// AppendScheduled implements [rheo.Scheduler].
func (s *sqliteStore) AppendScheduled(ctx context.Context, name string, events []rheo.ScheduledEvent) (int, error) {
	var waiting []rheo.Event
	err := s.changeSchedule(ctx, store.ScheduleRequest{Stream: name}, func(ctx context.Context, tx *transaction, st *stream) (err error) {
		var numbers string
		waiting, numbers, err = tx.findWaiting(ctx, st, events)
		if len(waiting) == 0 {
			return err
		}
		rows, err := newRows(waiting)
		if err != nil {
			return err
		}
		a := newAppendCall(st, waiting, rows, store.AppendRequest{})
		if err := a.run(ctx, tx); err != nil {
			return err
		}
		tx.afterCommit = append(tx.afterCommit, func() { s.watcher.wakeConsumers(st.name, a.added) })
		_, err = tx.write(ctx, "unschedule", numbers)
		return err
	})
	if err != nil {
		return 0, err
	}
	return len(waiting), nil
}

var errPageFull = errors.New("the page is full")

// Scheduled implements [rheo.Scheduler].
func (s *sqliteStore) Scheduled(ctx context.Context, r store.ScheduledRequest) ([]rheo.ScheduledEvent, error) {
	st, err := s.readStream(ctx, r.Stream)
	if err != nil {
		return nil, err
	}
	var e rheo.ScheduledEvent
	var due int64
	var partition int
	reader := newEventReader(st, &e.Name, &due, &e.Version, &partition)
	page := storeparts.ScheduledPage{Request: r}
	err = s.session.queryRows(ctx, "scheduled", reader.dest, func() (err error) {
		e.Event, err = reader.decode()
		e.At = time.UnixMicro(due).UTC()
		e.Partition = partition
		e.Sequence = 0
		if err == nil && !page.Add(e) {
			return errPageFull
		}
		return err
	}, st.id, r.AfterTime.UnixMicro(), r.AfterVersion, r.Until.UnixMicro())
	if err != nil && !errors.Is(err, errPageFull) {
		return nil, err
	}
	return page.Events, nil
}

// NextScheduled implements [rheo.Scheduler].
func (s *sqliteStore) NextScheduled(ctx context.Context, streams []string) (next map[string]time.Time, now time.Time, err error) {
	if _, err := s.loadCatalog(ctx); err != nil {
		return nil, time.Time{}, err
	}
	next = make(map[string]time.Time)
	var name string
	var due sql.NullInt64
	err = s.session.queryRows(ctx, "next-scheduled", []any{&name, &due}, func() error {
		if due.Valid {
			next[name] = time.UnixMicro(due.Int64).UTC()
		}
		return nil
	}, string(rheo.JSON(streams)))
	return next, s.now(), err
}

// CountScheduled implements [rheo.Scheduler].
func (s *sqliteStore) CountScheduled(ctx context.Context, name string) (n int64, err error) {
	st, err := s.readStream(ctx, name)
	if err == nil {
		_, err = s.session.queryRow(ctx, "count-scheduled", []any{&n}, st.id)
	}
	return n, err
}

// FindIDs implements [rheo.Scheduler].
func (s *sqliteStore) FindIDs(ctx context.Context, name string, ids map[int][]string) (found []rheo.Event, err error) {
	st, err := s.readStream(ctx, name)
	if err != nil {
		return nil, err
	}
	reader := newEventReader(st)
	for partition := 0; partition < st.config.Partitions && err == nil; partition++ {
		if len(ids[partition]) == 0 {
			continue
		}
		err = s.session.queryRows(ctx, "find-ids", reader.dest, func() error {
			e, err := reader.decode()
			found = append(found, e)
			return err
		}, string(rheo.JSON(ids[partition])), st.logOf(partition))
	}
	return found, err
}
