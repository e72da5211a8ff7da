package redisstore

import (
	"context"
	"errors"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Read implements [rheo.Store].
func (rs *redisStore) Read(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	s, err := rs.findStream(ctx, r.Stream)
	if err != nil {
		return nil, err
	}
	if r.Partition >= len(s.partitions) { // it was deleted and created again
		rs.streams.CompareAndDelete(s.name, s)
		return nil, storekit.ErrNoStream
	}
	page, err := rs.readLog(ctx, part{s, r.Partition}, min(r.After, maxSequence)+1, maxSequence, r.Limit, false)
	if r.StreamID != "" && (err == nil || len(page.events) > 0) {
		if _, err := rs.loadStream(ctx, r.Stream, r.StreamID); err != nil {
			return nil, err
		}
	}
	if len(page.events) > 0 {
		return page.events, nil // the next call will return the error
	}
	return nil, err
}

// logPage has events in a row, and where their partition begins.
type logPage struct {
	events []rheo.Event
	more   bool // whether there may be events after these
	first  int64
}

// readLog returns up to limit events with first <= sequence <= last, ascending or descending. That includes events that Trim has removed and a
// group still needs. If there is an event that it cannot read, it returns those before it and an error.
func (rs *redisStore) readLog(ctx context.Context, p part, first, last int64, limit int, descending bool) (page logPage, err error) {
	type answer struct {
		exists  bool // whether the partition has metadata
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
	if err == nil && len(page.events) == 0 && first <= min(last, a.ends.last) {
		err = rs.checkLog(ctx, keys.log)
	}
	entries, _ := a.entries.([]any)
	page.more = len(entries) == limit && len(page.events) > 0
	return page, err
}

// checkLog returns an error if a log that should have events does not exist.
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
	n := len(s.partitions)
	plan := storekit.PlanQuery(r, n)
	all := source{rs, s, plan.Since}
	if s.config.IndexKeys && plan.Keys() != nil {
		if events, more, err := all.queryKeys(ctx, &plan); !errors.Is(err, errNoIndex) {
			return events, more, err
		}
	}
	return storekit.Query(ctx, all, r, n)
}

// source implements [storekit.Source].
type source struct {
	*redisStore
	stream *stream
	since  time.Time // the query needs no events with an earlier timestamp
}

func (s source) Last(ctx context.Context, partition int) (int64, error) {
	last, err := s.readLast(ctx, []part{{s.stream, partition}})
	if err != nil {
		return 0, err
	}
	return last[0], nil
}

// Walk reads pages. It leaves out events that Trim has removed, although the log may still have them.
func (s source) Walk(ctx context.Context, partition int, first, last int64, descending bool) iter.Seq2[*rheo.Event, error] {
	p := part{s.stream, partition}
	return func(yield func(*rheo.Event, error) bool) {
		first, err := s.skipEarlier(ctx, p, first, last)
		for size := newPageSize(); err == nil && first <= last; {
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
			if end := page.events[len(page.events)-1].Sequence; descending {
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

// pageSize adapts the number of events in a page to their size.
type pageSize struct{ count int }

// firstPage is the number of events in the first page.
const firstPage = 128

func newPageSize() pageSize { return pageSize{firstPage} }

// adaptTo chooses the next page, after one with so many bytes.
func (p *pageSize) adaptTo(bytes int) {
	const shortest, longest, fewBytes, manyBytes = 16, 1024, 128 << 10, 1 << 20
	switch {
	case bytes < fewBytes:
		p.count = min(2*p.count, longest)
	case bytes > manyBytes:
		p.count = max(p.count/2, shortest)
	}
}

// Locate implements [storekit.Source]. Redis forgets some IDs earlier than their events, so there is no complete index.
func (s source) Locate(context.Context, int, string) (sequence int64, ok bool, err error) {
	return 0, false, nil
}

// skipEarlier returns a sequence up to which all events are earlier than the query needs them. In each round trip it looks at a
// few entries and continues between two of them. That works because the latest timestamp up to an entry never decreases.
func (s source) skipEarlier(ctx context.Context, p part, first, last int64) (int64, error) {
	const entries = 15
	for !s.since.IsZero() && last-first > firstPage {
		sequences := make([]int64, entries)
		for i := range sequences {
			sequences[i] = first + (last-first)/(entries+1)*int64(i+1)
		}
		latest, err := s.readLatestTimestamps(ctx, p, sequences)
		if err != nil {
			return 0, err
		}
		i, _ := slices.BinarySearch(latest, s.since.UnixMicro())
		if i < entries {
			last = sequences[i]
		}
		if i > 0 {
			first = sequences[i-1] + 1
		}
	}
	return first, nil
}

// readLatestTimestamps returns, for each sequence, the latest timestamp up to there, in microseconds.
func (s source) readLatestTimestamps(ctx context.Context, p part, sequences []int64) ([]int64, error) {
	replies, err := runReads(ctx, s.redisStore, func() ([]redis.XMessage, error) {
		pipeline := s.client.Pipeline()
		commands := make([]*redis.XMessageSliceCmd, len(sequences))
		for i, sequence := range sequences {
			commands[i] = pipeline.XRangeN(ctx, p.keys().log, formatInt(sequence), "+", 1)
		}
		_, err := pipeline.Exec(ctx)
		entries := make([]redis.XMessage, len(sequences))
		for i, c := range commands {
			if found := c.Val(); len(found) > 0 {
				entries[i] = found[0]
			}
		}
		return entries, err
	})
	if err != nil {
		return nil, err
	}
	latest := make([]int64, len(sequences))
	for i, entry := range replies {
		text, ok := entry.Values[fieldLatestTimestamp].(string)
		if !ok {
			event, _ := entry.Values[fieldEvent].(string)
			text, _, _ = strings.Cut(event, separator)
		}
		if latest[i], err = strconv.ParseInt(text, 10, 64); err != nil {
			latest[i] = math.MaxInt64 // somebody has removed or added entries, so the walk must look from here on
		}
	}
	return latest, nil
}
