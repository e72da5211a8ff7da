package mysqlstore

import (
	"context"
	"database/sql"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

// This file lets Rheo search a long log by time; see store.TimeMarks. Measuring a block of events reads only their
// timestamps.

// OpenLog implements [rheo.Searcher].
func (s *Store) OpenLog(ctx context.Context, stream string) (rheo.SearchLog, error) {
	found, err := s.mysql.readStream(ctx, stream)
	if err != nil {
		return nil, err
	}
	return searchLog{s.mysql, found}, nil
}

type searchLog struct {
	db     *mysqlStore
	stream *stream
}

func (l searchLog) StreamID() string { return l.stream.identity }

func (l searchLog) MeasuresCheaply() bool { return true }

func (l searchLog) HasIndexFor(ctx context.Context, r store.QueryRequest) (bool, error) {
	plan := storequery.PlanQuery(r, 0)
	if l.stream.indexKeys && plan.Keys() != nil {
		return true, nil
	}
	if !r.ByTime || len(plan.Where) > 0 {
		return false, nil
	}
	return l.db.hasTimeIndex(ctx)
}

func (l searchLog) ReadMarks(ctx context.Context, blocks []store.Block) (marks []store.TimeMark, err error) {
	scan := func(rows *sql.Rows, m *store.TimeMark) error {
		return rows.Scan(&m.Partition, &m.First, &m.Last, &m.Oldest, &m.Newest)
	}
	for some := range slices.Chunk(blocks, maxListed) {
		conditions := make([]clause, len(some))
		for i, b := range some {
			conditions[i] = newClause("part = $1 AND last_seq = $2 AND first_seq = $3", b.Partition, b.Last, b.First)
		}
		found, err := queryRows(ctx, l.db.pool, scan, "time-marks", l.stream.id, joinList(" OR ", conditions))
		if err != nil {
			return nil, err
		}
		marks = append(marks, found...)
	}
	return marks, nil
}

func (l searchLog) MeasureMarks(ctx context.Context, blocks []store.Block) ([]store.TimeMark, error) {
	ends, err := l.readEnds(ctx)
	if err != nil {
		return nil, err
	}
	measurement := storeparts.NewMeasurement(blocks, func(partition int) int64 { return ends[partition].Last })
	var partition int
	var sequence, timestamp int64
	var isErased bool
	_, err = queryInRanges(ctx, l.db.pool, func(rows *sql.Rows, _ *struct{}) error {
		err := rows.Scan(&partition, &sequence, &timestamp, &isErased)
		measurement.Add(partition, sequence, timestamp, isErased)
		return err
	}, "read-times", l.stream.id, measurement.Ranges())
	if err != nil {
		return nil, explainTimeout(err)
	}
	return measurement.Marks(), nil
}

func (l searchLog) readEnds(ctx context.Context) ([]store.Block, error) {
	ends, err := queryRows(ctx, l.db.pool, func(rows *sql.Rows, b *store.Block) error {
		return rows.Scan(&b.Partition, &b.First, &b.Last)
	}, "partitions", l.stream.id)
	if err == nil && len(ends) != l.stream.partitions {
		return nil, storeparts.ErrNoStream
	}
	return ends, err
}

func (l searchLog) SaveMarks(ctx context.Context, marks []store.TimeMark) error {
	const rowBytes = 130
	ends, err := l.readEnds(ctx)
	if err != nil {
		return err
	}
	var rows []clause
	for _, m := range marks {
		if m.Last <= ends[m.Partition].Last {
			rows = append(rows, newRow(l.stream.id, m.Partition, m.Last, m.First, m.Oldest, m.Newest))
		}
	}
	if err := l.db.pool.insertRows(ctx, "save-time-marks", rows, rowBytes); err != nil {
		return err
	}
	for partition := range storeparts.GroupMarks(marks) {
		if ends[partition].First == 1 {
			continue
		}
		if _, err := l.db.pool.exec(ctx, "trim-time-marks", l.stream.id, partition, ends[partition].First); err != nil {
			return err
		}
	}
	return nil
}
