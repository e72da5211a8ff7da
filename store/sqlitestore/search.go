package sqlitestore

import (
	"context"
	"database/sql"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

// A search by time skips blocks of events by their marks: each block's oldest and newest timestamp (see
// store.TimeMarks). A query that only sorts by time uses the timestamp index instead.

// OpenLog implements [rheo.Searcher].
func (s *Store) OpenLog(ctx context.Context, stream string) (rheo.SearchLog, error) {
	found, err := s.sqlite.readStream(ctx, stream)
	if err != nil {
		return nil, err
	}
	return searchLog{s.sqlite, found}, nil
}

type searchLog struct {
	db     *sqliteStore
	stream *stream
}

func (l searchLog) StreamID() string { return l.stream.identity() }

func (l searchLog) MeasuresCheaply() bool { return true }

func (l searchLog) HasIndexFor(_ context.Context, r store.QueryRequest) (bool, error) {
	partitions := l.stream.config.Partitions
	plan := storequery.PlanQuery(r, partitions)
	if l.stream.config.IndexKeys && plan.Keys() != nil {
		return true, nil
	}
	return r.ByTime && len(plan.Where) == 0 && len(plan.Partitions) == partitions, nil
}

func (l searchLog) readPartitions(ctx context.Context) ([]partition, error) {
	partitions, err := l.stream.readPartitions(ctx, l.db.session)
	if err == nil && len(partitions) == 0 { // the stream has just been deleted
		return nil, storeparts.ErrNoStream
	}
	return partitions, err
}

func (l searchLog) placesOf(b store.Block) (first, last int64) {
	return l.stream.placeOf(b.Partition, b.First), l.stream.placeOf(b.Partition, b.Last)
}

func (l searchLog) ReadMarks(ctx context.Context, blocks []store.Block) (marks []store.TimeMark, err error) {
	for _, b := range blocks {
		mark := store.TimeMark{Block: b}
		first, last := l.placesOf(b)
		found, err := l.db.session.queryRow(ctx, "time-mark", []any{&mark.Oldest, &mark.Newest}, last, first)
		if err != nil {
			return nil, err
		}
		if found {
			marks = append(marks, mark)
		}
	}
	return marks, nil
}

func (l searchLog) MeasureMarks(ctx context.Context, blocks []store.Block) (marks []store.TimeMark, err error) {
	partitions, err := l.readPartitions(ctx)
	if err != nil {
		return nil, err
	}
	for _, b := range blocks {
		if b.Last > partitions[b.Partition].last {
			continue
		}
		var oldest, newest sql.NullInt64
		first, last := l.placesOf(b)
		if _, err := l.db.session.queryRow(ctx, "measure-time-mark", []any{&oldest, &newest}, first, last, b.CountsErased()); err != nil {
			return nil, err
		}
		mark := store.EmptyMark(b)
		if oldest.Valid {
			mark.Include(oldest.Int64)
			mark.Include(newest.Int64)
		}
		marks = append(marks, mark)
	}
	return marks, nil
}

func (l searchLog) SaveMarks(ctx context.Context, marks []store.TimeMark) error {
	return l.db.write(ctx, func(ctx context.Context, tx *transaction) error {
		for number, own := range storeparts.GroupMarks(marks) {
			p, err := tx.loadPartition(ctx, l.stream, number)
			if err != nil {
				return err
			}
			if _, err := tx.write(ctx, "trim-time-marks", l.stream.placeOf(number, 0), l.stream.placeOf(number, p.first)); err != nil {
				return err
			}
			for _, m := range own {
				if m.Last > p.last {
					continue
				}
				first, last := l.placesOf(m.Block)
				if _, err := tx.write(ctx, "save-time-mark", last, first, m.Oldest, m.Newest); err != nil {
					return err
				}
			}
		}
		return nil
	})
}
