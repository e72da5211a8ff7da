package storequery

import (
	"context"
	"encoding/json"
	"iter"
	"maps"
	"slices"

	"github.com/rheo-go/rheo"
)

// This file answers queries for stores that have no query language, by scanning the partitions and testing each event
// in Go.

// Source is the log of one stream. Package storekit's Source documents its methods.
type Source interface {
	Last(ctx context.Context, partition int) (int64, error)
	Walk(ctx context.Context, partition int, first, last int64, descending bool) iter.Seq2[*rheo.Event, error]
	Locate(ctx context.Context, partition int, id string) (sequence int64, ok bool, err error)
}

// Walk answers the query by scanning the source.
func (q *QueryPlan) Walk(ctx context.Context, source Source) (events []rheo.Event, more bool, err error) {
	run := query{QueryPlan: *q, source: source}
	page := q.NewPage()
	for _, partition := range q.Partitions {
		for e, err := range run.yieldCandidates(ctx, partition) {
			if err != nil {
				return nil, false, err
			}
			isWanted, err := page.Wants(ctx, e)
			if err != nil {
				return nil, false, err
			}
			if isWanted {
				page.Add(CloneEvent(e))
			}
			if page.IsComplete() {
				events, more = page.Finish()
				return events, more, nil
			}
		}
	}
	events, more = page.Finish()
	return events, more, nil
}

type query struct {
	QueryPlan
	source Source
}

func (q *query) yieldCandidates(ctx context.Context, partition int) iter.Seq2[*rheo.Event, error] {
	return func(yield func(*rheo.Event, error) bool) {
		end, err := q.source.Last(ctx, partition)
		if err != nil {
			yield(nil, err)
			return
		}
		first, last := q.Bounds(partition, end)
		if first > last {
			return
		}
		sequences, indexed, err := q.locateIDs(ctx, partition)
		if err != nil {
			yield(nil, err)
			return
		}
		if !indexed {
			q.yieldEvents(ctx, partition, first, last, yield)
			return
		}
		for _, sequence := range sequences {
			if sequence >= first && sequence <= last && !q.yieldEvents(ctx, partition, sequence, sequence, yield) {
				return
			}
		}
	}
}

// yieldEvents reports whether the caller wants more events. It checks ctx periodically, because an in-memory source
// never does.
func (q *query) yieldEvents(ctx context.Context, partition int, first, last int64, yield func(*rheo.Event, error) bool) bool {
	const interval = 1024
	seen := 0
	for e, err := range q.source.Walk(ctx, partition, first, last, q.Request.Descending) {
		seen++
		if err == nil && seen%interval == 0 {
			err = ctx.Err()
		}
		if err == nil && e.Payload == nil {
			continue // the event was erased
		}
		if !yield(e, err) || err != nil {
			return false
		}
	}
	return true
}

// locateIDs returns the sequence numbers of the IDs that the query names, in result order. If the query names no IDs or
// the source has no index, indexed is false.
func (q *query) locateIDs(ctx context.Context, partition int) (sequences []int64, indexed bool, err error) {
	for _, p := range q.Where {
		if p.Field != "id" || p.Op != "=" && p.Op != "in" {
			continue
		}
		for _, value := range p.Values {
			id, isString := value.(string)
			if !isString {
				continue
			}
			sequence, ok, err := q.source.Locate(ctx, partition, id)
			if err != nil || !ok {
				return nil, false, err
			}
			if sequence > 0 {
				sequences = append(sequences, sequence)
			}
		}
		slices.Sort(sequences)
		sequences = slices.Compact(sequences)
		if q.Request.Descending {
			slices.Reverse(sequences)
		}
		return sequences, true, nil
	}
	return nil, false, nil
}

// CloneEvent returns a copy that shares no memory with e.
func CloneEvent(e *rheo.Event) rheo.Event {
	c := *e
	c.Metadata = maps.Clone(e.Metadata)
	if e.Payload != nil {
		c.Payload = append(make(json.RawMessage, 0, len(e.Payload)), e.Payload...)
	}
	return c
}
