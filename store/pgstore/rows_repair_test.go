package pgstore_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// A repair works in steps of 1,000 events, and here the second step has only the last event of the range.
func TestRepairsReachTheEventAfterAFullStep(t *testing.T) {
	t.Parallel()
	const events = 1001
	ctx := t.Context()
	d := newDatabase(t, pgstore.Options{})
	failOn(t, errorOf(d.createStream(t, "orders", 1, "g").Append(ctx, numberedEvents(events+2)...)))
	repair := func(action store.RepairAction, last int64) {
		t.Helper()
		r := store.RepairRequest{Stream: "orders", Group: "g", Action: action, Ranges: map[int][]store.Range{0: {{From: 1, To: last}}}}
		if n, err := d.store.Repair(ctx, r); n != last || err != nil {
			t.Fatalf("%s has changed %d events, %v; want %d", action, n, err, last)
		}
	}
	failOn(t, d.acknowledge(ctx, d.mustFetch(t, "orders", "g", events)...))
	for _, action := range []store.RepairAction{store.Replay, store.GiveUp, store.Redrive} {
		repair(action, events)
	}

	// Leased events don't count toward a step. Events 1,000 and 1,002 stay leased, on both sides of the first step's end.
	failed := slices.DeleteFunc(d.mustFetch(t, "orders", "g", events+2), func(delivery *rheo.Delivery) bool {
		return delivery.Sequence == 1000 || delivery.Sequence == 1002
	})
	failOn(t, d.settle(ctx, store.Settlement{Outcome: store.Retry, Delay: time.Hour}, failed...))
	repair(store.GiveUpInFlight, events+2)
}
