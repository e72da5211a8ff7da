package memstore

import (
	"context"
	"maps"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

// A search by time uses time marks, which record the oldest and newest timestamps in a block of events, to skip blocks
// that cannot match. This file keeps the marks in a map. docs/design/search.md explains the search itself.

// OpenLog implements [rheo.Searcher].
func (s *Store) OpenLog(ctx context.Context, stream string) (rheo.SearchLog, error) {
	found, err := s.backend.(*memStore).findStream(ctx, stream)
	if err != nil {
		return nil, err
	}
	return source{found}, nil
}

func (s source) StreamID() string { return s.identity }

func (s source) MeasuresCheaply() bool { return true }

func (s source) HasIndexFor(_ context.Context, r store.QueryRequest) (bool, error) {
	plan := storequery.PlanQuery(r, 0)
	return s.partitions[0].keys != nil && plan.Keys() != nil, nil
}

func (s source) Query(ctx context.Context, r store.QueryRequest, within map[int]store.Range) ([]rheo.Event, bool, error) {
	if err := ctx.Err(); err != nil {
		return nil, false, err
	}
	plan := storequery.PlanSearch(r, len(s.partitions), within)
	if keys := plan.Keys(); keys != nil && s.partitions[0].keys != nil {
		return plan.Walk(ctx, storequery.OnlyKeys(s, keys))
	}
	return plan.Walk(ctx, s)
}

func (s source) ReadMarks(ctx context.Context, blocks []store.Block) (marks []store.TimeMark, err error) {
	for _, b := range blocks {
		p := s.partitions[b.Partition]
		p.mu.RLock()
		if mark, ok := p.marks[b]; ok {
			marks = append(marks, mark)
		}
		p.mu.RUnlock()
	}
	return marks, ctx.Err()
}

func (s source) MeasureMarks(ctx context.Context, blocks []store.Block) ([]store.TimeMark, error) {
	return storeparts.MeasureMarks(ctx, s, blocks)
}

func (s source) SaveMarks(ctx context.Context, marks []store.TimeMark) error {
	for partition, own := range storeparts.GroupMarks(marks) {
		s.partitions[partition].saveMarks(own)
	}
	return ctx.Err()
}

func (p *partition) saveMarks(marks []store.TimeMark) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.marks == nil {
		p.marks = make(map[store.Block]store.TimeMark)
	}
	for _, mark := range marks {
		if mark.Last <= p.viewLocked().last() {
			p.marks[mark.Block] = mark
		}
	}
	maps.DeleteFunc(p.marks, func(b store.Block, _ store.TimeMark) bool { return b.Last < p.first })
}
