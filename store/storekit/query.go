package storekit

import (
	"context"
	"encoding/json"
	"iter"
	"maps"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// This file answers queries for stores that have no query language, by scanning the partitions and testing each event
// in Go.

// Source is the log of one stream, as [Query] reads it.
type Source interface {
	// Last returns the sequence number of the partition's last event.
	Last(ctx context.Context, partition int) (int64, error)
	// Walk yields the events with first <= sequence <= last in ascending or descending order, omitting any that are
	// no longer in the log. The caller never passes a last beyond the result of Last. The source may reuse an
	// event's memory for the next one. The iterator stops after an error.
	Walk(ctx context.Context, partition int, first, last int64, descending bool) iter.Seq2[*rheo.Event, error]
	// Locate returns the sequence number of the event with this ID, or 0 if the partition has no such event. If the
	// source has no index by ID, ok is false.
	Locate(ctx context.Context, partition int, id string) (sequence int64, ok bool, err error)
}

// Query answers a query by scanning the source, given the stream's partition count.
func Query(ctx context.Context, source Source, r store.QueryRequest, partitions int) (events []rheo.Event, more bool, err error) {
	plan := PlanQuery(r, partitions)
	return plan.Walk(ctx, source)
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
			if page.Wants(e) {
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
