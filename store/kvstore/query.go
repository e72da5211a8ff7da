package kvstore

import (
	"context"
	"iter"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Read and Query read the log directly, without a group. Package storekit handles a query's conditions, order and
// paging, so this file only has to walk a partition and find an event by ID.

// Read implements [rheo.Store].
func (k *kvStore) Read(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	return withSameStream(ctx, k.db.View, r.Stream, r.StreamID, func(s *stream) (events []rheo.Event, _ error) {
		last := s.getBounds(r.Partition).Last
		for e := range s.scanEvents(r.Partition, min(r.After, last)+1, last) {
			if len(events) == r.Limit {
				break
			}
			if e.Payload != nil {
				events = append(events, *e)
			}
		}
		return events, nil
	})
}

// Query implements [rheo.Store].
func (k *kvStore) Query(ctx context.Context, r store.QueryRequest) (events []rheo.Event, more bool, err error) {
	events, err = withStream(ctx, k.db.View, r.Stream, func(s *stream) (page []rheo.Event, err error) {
		page, more, err = storekit.Query(ctx, source{s}, r, s.Config.Partitions)
		return page, err
	})
	return events, more && err == nil, err
}

// source implements [storekit.Source].
type source struct{ *stream }

func (s source) Last(_ context.Context, p int) (int64, error) { return s.getBounds(p).Last, nil }

func (s source) Walk(ctx context.Context, p int, first, last int64, descending bool) iter.Seq2[*rheo.Event, error] {
	first = max(first, s.getBounds(p).First)
	if !descending {
		return s.walkEvents(p, first, last)
	}
	return func(yield func(*rheo.Event, error) bool) {
		for end := last; end >= first && ctx.Err() == nil; end -= pageSize {
			page := slices.Collect(s.scanEvents(p, max(first, end-pageSize+1), end))
			for _, e := range slices.Backward(page) {
				if !yield(e, nil) {
					return
				}
			}
		}
	}
}

func (s source) Locate(_ context.Context, p int, id string) (sequence int64, ok bool, err error) {
	if len(id) <= store.MaxNameBytes { // a longer ID cannot exist, and the database might refuse the key
		s.tx.getJSON(s.idKey(p, id), &sequence)
	}
	return sequence, true, nil
}
