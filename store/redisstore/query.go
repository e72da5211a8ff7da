package redisstore

import (
	"context"
	"errors"
	"iter"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

// Read and Query return events independently of any group, using plain XRANGE commands. Redis can't filter entries, so
// a query reads pages and filters them in this process. The first page is small, because many queries only want the
// last few events. If the stream has a key index, query_keys.go reads the events instead.
//
// The log can contain entries before the partition's first event, which Trim retained for a group. Read returns those
// entries, but Query must not.

// Read implements [rheo.Store].
func (rs *redisStore) Read(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	s, err := rs.findStream(ctx, r.Stream)
	if err != nil {
		return nil, err
	}
	if r.Partition >= len(s.partitions) { // the stream was deleted and recreated
		rs.streams.CompareAndDelete(s.name, s)
		return nil, storeparts.ErrNoStream
	}
	if storeparts.MayOmitPayloads(ctx) && r.StreamID == "" {
		return rs.readHeaders(ctx, part{s, r.Partition}, min(r.After, maxSequence)+1, r.Limit)
	}
	page, err := rs.readLog(ctx, part{s, r.Partition}, min(r.After, maxSequence)+1, maxSequence, r.Limit, false)
	hasResult := err == nil || len(page.events) > 0
	if r.StreamID != "" && hasResult { // checked after the read, so that we never return a recreated stream's events
		if _, err := rs.loadStream(ctx, r.Stream, r.StreamID); err != nil {
			return nil, err
		}
	}
	if len(page.events) > 0 {
		return page.events, nil // the next call will return any error
	}
	return nil, err
}

type logPage struct {
	events []rheo.Event
	more   bool  // there may be more events after these
	first  int64 // the partition's first sequence
}

// readLog returns up to limit events from first to last inclusive, including trimmed events that were retained for a
// group. If an event is unreadable, it returns the events before that one, along with an error.
func (rs *redisStore) readLog(ctx context.Context, p part, first, last int64, limit int, descending bool) (page logPage, err error) {
	type answer struct {
		exists  bool // the partition has metadata
		ends    partitionEnds
		entries any
	}
	keys := p.keys()
	a, err := runReads(ctx, rs, func() (a answer, err error) {
		pipeline := rs.client.Pipeline()
		meta := readMeta(ctx, pipeline, p)
		var entries *redis.Cmd
		if descending {
			entries = pipeline.Do(ctx, "xrevrange", keys.log, last, first, "count", limit)
		} else {
			entries = pipeline.Do(ctx, "xrange", keys.log, first, last, "count", limit)
		}
		_, err = pipeline.Exec(ctx)
		a.ends, a.exists = decodeMeta(meta.Val())
		a.entries = entries.Val()
		return a, err
	})
	if err != nil {
		return page, err
	}
	if !a.exists {
		return page, rs.explainLostPartition(ctx, p.stream, keys.meta, nil)
	}
	page.first = a.ends.first
	page.events, err = decodeEntries(p, a.ends.last, a.entries)
	shouldHaveEvents := first <= min(last, a.ends.last)
	if err == nil && shouldHaveEvents && len(page.events) == 0 {
		err = rs.checkLog(ctx, keys.log)
	}
	entries, _ := a.entries.([]any)
	page.more = len(entries) == limit && len(page.events) > 0
	return page, err
}

// checkLog returns an error if the log's key doesn't exist. Call it only for a log that should contain events.
func (rs *redisStore) checkLog(ctx context.Context, key string) error {
	n, err := runReads(ctx, rs, func() (int64, error) { return rs.client.Exists(ctx, key).Result() })
	if err != nil || n > 0 {
		return err
	}
	return lostLog(key, nil)
}

// Query implements [rheo.Store].
func (rs *redisStore) Query(ctx context.Context, r store.QueryRequest) (events []rheo.Event, more bool, err error) {
	s, err := rs.loadStream(ctx, r.Stream, "")
	if err != nil {
		return nil, false, err
	}
	return searchLog{rs, s}.Query(ctx, r, nil)
}

// Query implements [rheo.SearchLog].
func (l searchLog) Query(ctx context.Context, r store.QueryRequest, within map[int]store.Range) (events []rheo.Event, more bool, err error) {
	plan := storequery.PlanSearch(r, len(l.stream.partitions), within)
	all := source{l.rs, l.stream, &plan}
	if l.stream.config.IndexKeys && plan.Keys() != nil {
		events, more, err = all.queryKeys(ctx, &plan)
		if !errors.Is(err, errNoIndex) {
			return events, more, err
		}
	}
	return plan.Walk(ctx, all)
}

// source implements [storekit.Source].
type source struct {
	*redisStore
	stream *stream
	plan   *storequery.QueryPlan
}

func (s source) Last(ctx context.Context, partition int) (int64, error) {
	if s.plan.Within != nil { // the search has already read the partitions' ends
		return s.plan.Within[partition].To, nil
	}
	last, err := s.readLast(ctx, []part{{s.stream, partition}})
	if err != nil {
		return 0, err
	}
	return last[0], nil
}

// Walk reads the range page by page. It skips trimmed events, even if the log still retains them.
func (s source) Walk(ctx context.Context, partition int, first, last int64, descending bool) iter.Seq2[*rheo.Event, error] {
	p := part{s.stream, partition}
	return func(yield func(*rheo.Event, error) bool) {
		var err error
		size := newPageSize()
		// If the events are large, the caller sets a low limit, so don't start with a bigger page than that.
		size.count = min(size.count, max(shortestPage, s.plan.Request.Limit+1))
		for first <= last {
			var page logPage
			page, err = s.readLog(ctx, p, first, last, size.count, descending)
			bytes := 0
			for i := range page.events {
				bytes += len(page.events[i].Payload)
				if page.events[i].Sequence >= page.first && !yield(&page.events[i], nil) {
					return
				}
			}
			if err != nil || !page.more {
				break
			}
			end := page.events[len(page.events)-1].Sequence
			if descending {
				last = end - 1
			} else {
				first = end + 1
			}
			first = max(first, page.first)
			size.adaptTo(bytes)
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// pageSize adapts the number of events per page to their size.
type pageSize struct{ count int }

// Page sizes, in events.
const (
	firstPage    = 128
	shortestPage = 16
)

func newPageSize() pageSize { return pageSize{firstPage} }

// adaptTo chooses the next page's size, given the bytes in the previous page. Small pages cost round trips, and large
// ones block the server.
func (p *pageSize) adaptTo(bytes int) {
	const (
		longest   = 1024
		fewBytes  = 128 << 10
		manyBytes = 1 << 20
	)
	switch {
	case bytes < fewBytes:
		p.count = min(2*p.count, longest)
	case bytes > manyBytes:
		p.count = max(p.count/2, shortestPage)
	}
}

// Locate implements [storekit.Source]. It never finds anything, because a query must not miss an event, and the ID index
// lacks those that were appended with an idempotency window.
func (s source) Locate(context.Context, int, string) (sequence int64, ok bool, err error) {
	return 0, false, nil
}
