package pgstore_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/storetest"
)

// After an outage, an operator redrives one event to see whether it succeeds.
func TestTrialRedriveDoesNotWaitForDueRetries(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	clock := storetest.NewClock()
	d := openDatabase(t, testservers.Postgres(t).Database(t), pgstore.Options{Clock: clock}, nil)
	orders := d.createStream(t, "orders", 1)
	group, err := orders.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	failOn(t, err)
	events := make([]rheo.Event, 200)
	for i := range events {
		events[i].Key = fmt.Sprint(i)
	}
	failOn(t, errorOf(orders.Append(ctx, events...)))
	deliveries, err := d.fetch(ctx, "orders", "g", len(events), time.Minute)
	failOn(t, err)
	failOn(t, d.settle(ctx, store.Settlement{Outcome: store.Reject}, deliveries[0]))
	failOn(t, d.settle(ctx, store.Settlement{Outcome: store.Retry, Delay: time.Second}, deliveries[1:]...))
	clock.Advance(time.Hour)

	failOn(t, errorOf(group.RedriveAll(ctx, rheo.Filter{})))
	next, err := d.fetch(ctx, "orders", "g", 10, time.Minute)
	failOn(t, err)
	if !slices.ContainsFunc(next, func(delivery *rheo.Delivery) bool { return delivery.ID == deliveries[0].ID }) {
		t.Error("the next fetch has only retries")
	}
}
