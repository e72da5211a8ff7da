package storekit

import (
	"context"
	"iter"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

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
	plan := storequery.PlanQuery(r, partitions)
	return plan.Walk(ctx, source)
}
