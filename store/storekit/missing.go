package storekit

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// An event may be erased or trimmed after a fetch has leased it but before the fetch reads it. Unless it is
// acknowledged, such an event is redelivered forever.

// SkipMissing acknowledges the deliveries that have no payload, because their event was erased or is no longer in
// the log, and returns the rest. Call it at the end of Fetch, passing the store's Settle method.
//
// Deprecated: Embed a delivery.Engine, which finishes an event only if it is certainly gone.
func SkipMissing(
	ctx context.Context, r store.FetchRequest, deliveries []*rheo.Delivery, report *store.FetchReport,
	settle func(context.Context, store.SettleRequest) ([]error, error),
) ([]*rheo.Delivery, error) {
	isMissing := func(d *rheo.Delivery) bool { return d.Payload == nil }
	if !slices.ContainsFunc(deliveries, isMissing) {
		return deliveries, nil
	}
	acks := store.SettleRequest{Stream: r.Stream, Group: r.Group}
	for _, d := range deliveries {
		if isMissing(d) {
			acks.Settlements = append(acks.Settlements, store.Settlement{Lease: d.Lease, Outcome: store.Acknowledge})
		}
	}
	deliveries = slices.DeleteFunc(deliveries, isMissing)
	report.Skipped += int64(len(acks.Settlements))
	_, err := settle(ctx, acks)
	if len(deliveries) > 0 {
		// Ignore a failed acknowledgement, since the missing events are fetched again when their leases expire.
		return deliveries, nil
	}
	return nil, err
}
