package pgstore

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

// This file supports searching a long log by time; see store.TimeMarks. The server computes the oldest and newest
// timestamp of each block, such as events 257 to 512, so no events cross the network.

// OpenLog implements [rheo.Searcher].
func (s *Store) OpenLog(ctx context.Context, stream string) (rheo.SearchLog, error) {
	found, err := s.store.findStream(ctx, stream)
	if err != nil {
		return nil, err
	}
	return searchLog{s.store, found}, nil
}

type searchLog struct {
	db     *pgStore
	stream *stream
}

func (l searchLog) StreamID() string { return l.stream.identity }

func (l searchLog) MeasuresCheaply() bool { return true }

func (l searchLog) HasIndexFor(_ context.Context, r store.QueryRequest) (bool, error) {
	plan := storequery.PlanQuery(r, 0)
	if l.stream.indexKeys && plan.Keys() != nil {
		return true, nil
	}
	w := translateQuery(&plan)
	return l.db.options.PayloadIndex && w.usesPayloadIndex(), nil
}

func (l searchLog) ReadMarks(ctx context.Context, blocks []store.Block) ([]store.TimeMark, error) {
	return l.queryMarks(ctx, "time_marks", blocks)
}

func (l searchLog) MeasureMarks(ctx context.Context, blocks []store.Block) ([]store.TimeMark, error) {
	return l.queryMarks(ctx, "time_marks_measure", blocks)
}

func (l searchLog) queryMarks(ctx context.Context, statement string, blocks []store.Block) (marks []store.TimeMark, err error) {
	var c blockColumns
	for _, b := range blocks {
		c.add(b)
	}
	err = l.db.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		marks = nil
		l.db.queueSettings(batch, txSettings{usesGenericPlans: true})
		batch.Queue(l.db.sql("lookups_begin"))
		batch.Queue(l.db.sql(statement), l.stream.id, c.partitions, c.firsts, c.lasts).Query(func(rows pgx.Rows) error {
			var m store.TimeMark
			_, err := pgx.ForEachRow(rows, []any{&m.Partition, &m.First, &m.Last, &m.Oldest, &m.Newest}, func() error {
				marks = append(marks, m)
				return nil
			})
			return err
		})
	})
	return marks, explainTimeout(err)
}

func (l searchLog) SaveMarks(ctx context.Context, marks []store.TimeMark) error {
	var c blockColumns
	var oldest, newest []int64
	for _, m := range marks {
		c.add(m.Block)
		oldest = append(oldest, m.Oldest)
		newest = append(newest, m.Newest)
	}
	return l.db.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		l.db.queueSettings(batch, txSettings{commitsAsync: true, usesGenericPlans: true})
		batch.Queue(l.db.sql("lookups_begin"))
		batch.Queue(l.db.sql("time_marks_save"), l.stream.id, c.partitions, c.firsts, c.lasts, oldest, newest)
		for _, partition := range slices.Compact(slices.Sorted(slices.Values(c.partitions))) {
			batch.Queue(l.db.sql("time_marks_trim"), l.stream.id, partition)
		}
	})
}

type blockColumns struct {
	partitions    []int
	firsts, lasts []int64
}

func (c *blockColumns) add(b store.Block) {
	c.partitions = append(c.partitions, b.Partition)
	c.firsts = append(c.firsts, b.First)
	c.lasts = append(c.lasts, b.Last)
}
