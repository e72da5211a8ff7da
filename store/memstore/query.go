package memstore

import (
	"context"
	"iter"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Read and Query read the log directly, without a group. Package storekit handles a query's conditions, order and
// paging, so this file only has to walk a partition and find an event by ID.

// Read implements [rheo.Store].
func (m *memStore) Read(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	s, err := m.findSameStream(ctx, r.Stream, r.StreamID)
	if err != nil {
		return nil, err
	}
	p := s.partitions[r.Partition]
	v := p.view()
	var events []rheo.Event
	for sequence := r.After + 1; sequence <= v.last() && len(events) < r.Limit; sequence++ {
		if e, ok := p.findEvent(v, sequence); ok && e.Payload != nil {
			events = append(events, e)
		}
	}
	return events, nil
}

// Query implements [rheo.Store].
func (m *memStore) Query(ctx context.Context, r store.QueryRequest) (events []rheo.Event, more bool, err error) {
	s, err := m.findStream(ctx, r.Stream)
	if err != nil {
		return nil, false, err
	}
	return source{s}.Query(ctx, r, nil)
}

// source implements [storequery.KeySource] and [rheo.SearchLog].
type source struct{ *stream }

func (s source) Last(_ context.Context, partition int) (int64, error) {
	return s.partitions[partition].view().last(), nil
}

func (s source) Walk(_ context.Context, partition int, first, last int64, descending bool) iter.Seq2[*rheo.Event, error] {
	return s.partitions[partition].view().walkEvents(first, last, descending)
}

func (s source) Locate(_ context.Context, partition int, id string) (sequence int64, ok bool, err error) {
	p := s.partitions[partition]
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.sequences[id], true, nil
}
