package pgstore_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/storetest"
)

// A burst has arrived while all keys were busy, so the cursor is at the end of the log and the events are queued.
func TestShortQueuesAreABacklog(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		keys, events int
		isBacklog    bool
	}{
		"many short queues": {keys: 100, events: 400, isBacklog: true},
		"a few long queues": {keys: 10, events: 400},
		"few events":        {keys: 100, events: 100},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			d := newDatabase(t, pgstore.Options{WithoutNotify: true, Clock: storetest.NewClock()})
			orders := d.createStream(t, "orders", 1)
			failOn(t, errorOf(orders.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.OrderingKey})))
			events := make([]rheo.Event, test.keys+test.events)
			for i := range events {
				events[i].Key = fmt.Sprint(i % test.keys)
			}
			failOn(t, errorOf(orders.Append(ctx, events...)))
			busy := d.mustFetch(t, "orders", "g", test.keys)
			failOn(t, errorOf(d.fetch(ctx, "orders", "g", test.events, time.Minute)))
			queued := d.queryNumber(t, "SELECT count(*) FROM rheo_queued")
			if queued != int64(test.events) {
				t.Fatalf("%d events are queued, want %d", queued, test.events)
			}
			failOn(t, d.acknowledge(ctx, busy...))

			_, report, err := d.store.Fetch(ctx, store.FetchRequest{Stream: "orders", Group: "g", Consumer: "c", Max: 5, LeaseDuration: time.Minute})
			failOn(t, err)
			if report.HasBacklog != test.isBacklog || report.IsCaughtUp == test.isBacklog {
				t.Errorf("HasBacklog is %t, and IsCaughtUp is %t", report.HasBacklog, report.IsCaughtUp)
			}
		})
	}
}
