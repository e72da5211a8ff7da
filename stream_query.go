package rheo

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"

	"github.com/rheo-go/rheo/store"
)

// A query's iterator reads one page at a time. Each request names the last event of the previous page, so the store
// keeps no state between pages. If no index can answer the query, stream_search.go produces the pages.

// QueryOptions controls the order and number of the events that [Stream.Query] returns. By default it returns all
// matches, ordered by partition and sequence number.
type QueryOptions struct {
	// ByTime sorts the events of all partitions by their timestamp.
	ByTime bool
	// Descending returns the last events first. Combine it with Limit to get the newest ones.
	Descending bool
	// Limit is the maximum number of events to return. Default: no limit.
	Limit int
	// After continues from the last event of an earlier query. Use it for pagination. Optional.
	After *Event
}

// Query returns the events that match the filter; an empty filter matches every event. It reads in pages of up to
// about 8 MiB, so the result need not fit in memory. Events appended during the query may be omitted.
//
// Query searches only the log. For trimmed events that are retained because a group still needs them, see
// [Stream.KeptEvents].
func (s *Stream) Query(ctx context.Context, filter Filter, options *QueryOptions) iter.Seq2[Event, error] {
	var o QueryOptions
	if options != nil {
		o = *options
	}
	return func(yield func(Event, error) bool) {
		for event, err := range s.query(ctx, filter, o) {
			if !yield(event, s.wrapError("query", err)) {
				return
			}
		}
	}
}

func (s *Stream) query(ctx context.Context, filter Filter, o QueryOptions) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		r, err := s.queryRequest(ctx, filter, o)
		if err != nil {
			yield(Event{}, err)
			return
		}
		returned := 0
		count := func(e Event) bool {
			returned++
			return yield(e, nil)
		}
		err = s.readPages(ctx, r, o.Limit, count)
		// Try once more, because the store may have cached a stream that has since been recreated.
		if returned == 0 && errors.Is(err, ErrNotFound) {
			err = s.readPages(ctx, r, o.Limit, count)
		}
		if err != nil {
			yield(Event{}, err)
		}
	}
}

// readPages yields up to limit events, or all of them if limit is 0.
func (s *Stream) readPages(ctx context.Context, r store.QueryRequest, limit int, yield func(Event) bool) error {
	readPage, err := s.choosePages(ctx, &r)
	if err != nil {
		return err
	}
	size := newPageSize(maxPageSize)
	if r.ByTime {
		size = newPageSize(maxPageSizeByTime)
	}
	for left := cmp.Or(limit, math.MaxInt); left > 0; {
		r.Limit = min(left, size.count)
		page, more, err := readPage(ctx, r)
		for i := range page {
			if !yield(page[i]) {
				return nil
			}
		}
		if err != nil || !more || len(page) == 0 {
			return err
		}
		left -= len(page)
		size.adaptTo(page)
		continueAfter(&r, &page[len(page)-1])
	}
	return nil
}

func (s *Stream) queryRequest(ctx context.Context, filter Filter, o QueryOptions) (store.QueryRequest, error) {
	if err := s.checkCall(ctx); err != nil {
		return store.QueryRequest{}, err
	}
	where, err := filter.parse()
	if err != nil {
		return store.QueryRequest{}, err
	}
	if o.Limit < 0 {
		return store.QueryRequest{}, invalidf("QueryOptions.Limit", "is %d, must not be negative", o.Limit)
	}
	r := store.QueryRequest{Stream: s.name, Where: where, ByTime: o.ByTime, Descending: o.Descending}
	if o.After != nil {
		if o.After.Sequence < 1 {
			return store.QueryRequest{}, invalidf("QueryOptions.After", "must be an event that a query returned; this one has no sequence")
		}
		continueAfter(&r, o.After)
	}
	return r, nil
}

func continueAfter(r *store.QueryRequest, last *Event) {
	r.AfterTime = last.Timestamp
	r.AfterPartition = last.Partition
	r.AfterSequence = last.Sequence
}

// Collect reads an iterator to its end. It returns the values and the error, if there was one.
//
//	events, err := rheo.Collect(orders.Query(ctx, rheo.Filter{}, nil))
func Collect[T any](values iter.Seq2[T, error]) ([]T, error) {
	var all []T
	for value, err := range values {
		if err != nil {
			return all, err
		}
		all = append(all, value)
	}
	return all, nil
}

// pageSize decides how many events to request at a time. Pages are cut off at [store.MaxPageBytes], but the database
// may still transfer the excess, so we start small and size each page by the average event in the previous one.
type pageSize struct{ count, most int }

const (
	firstPageSize      = 64
	firstExactPageSize = 16
	maxPageSize        = 500
	// maxPageSizeByTime is larger, because a page sorted by time reads at least one block from every partition.
	maxPageSizeByTime = 4000
)

func newPageSize(most int) pageSize { return pageSize{count: firstPageSize, most: most} }

// newExactPageSize starts with a smaller page, for reads in which the store must return every requested event, however
// large.
func newExactPageSize(most int) pageSize { return pageSize{count: firstExactPageSize, most: most} }

func (p *pageSize) adaptTo(page []Event) {
	bytes := 0
	for i := range page {
		bytes += sizeOf(&page[i])
	}
	p.adaptToBytes(len(page), bytes)
}

// adaptToBytes sizes the next page from the totals of the previous one. The minimum is two events, because Tail rereads
// one event on each page and would otherwise never advance.
func (p *pageSize) adaptToBytes(events, bytes int) {
	if events > 0 {
		mean := bytes/events + 1
		p.count = max(2, min(p.most, 8*p.count, store.MaxPageBytes/mean+1))
	}
}

// cutPage truncates events to limit, or after the event that reaches [store.MaxPageBytes]. The byte limit never cuts a
// page to fewer than two events.
func cutPage(events []Event, limit int) (page []Event, isFull bool) {
	bytes := 0
	for i := range events {
		bytes += sizeOf(&events[i])
		if i+1 == limit || i > 0 && bytes >= store.MaxPageBytes {
			clear(events[i+1:]) // let the dropped payloads be garbage collected
			return events[:i+1], true
		}
	}
	return events, false
}
