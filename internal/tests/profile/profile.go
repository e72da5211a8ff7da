// Package profile provides the workload for tests that imitate a managed database's settings and limits.
package profile

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
)

// The first event of each key fails, which leaves more events waiting than a ledger keeps inline, and more keys than
// one request should name.
const (
	keys   = 150
	rounds = 12
	events = keys * rounds
)

// Run creates a stream, and then appends, schedules, consumes with OrderingKey, repairs and trims. It fails the test if
// an event is lost or handled out of order.
func Run(t *testing.T, s rheo.Store) {
	t.Helper()
	client := rheo.New(faultstore.WithLongTimeouts(s), nil)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	stream, err := client.EnsureStream(ctx, "profile", &rheo.StreamConfig{Partitions: 1, MaxEvents: keys})
	must(err)
	group, err := stream.EnsureGroup(ctx, "billing", &rheo.GroupConfig{Ordering: rheo.OrderingKey, MinRetryDelay: time.Hour})
	must(err)
	var now []rheo.Event
	var later []rheo.ScheduledEvent
	for i := range events - keys {
		now = append(now, rheo.Event{Key: fmt.Sprint("customer-", i%keys)})
	}
	for _, e := range now[:keys] {
		later = append(later, rheo.ScheduledEvent{At: time.Now().Add(-time.Minute), Event: rheo.Event{Key: e.Key, Type: "reminder"}})
	}
	_, err = stream.Append(ctx, now...)
	must(err)
	_, err = stream.Schedule(ctx, later...)
	must(err)

	drain := func(step string, handler rheo.Handler, want rheo.DrainResult) {
		t.Helper()
		got, err := rheo.NewConsumer(group, handler, &rheo.ConsumerOptions{IgnoreOutages: true}).Drain(ctx)
		if err != nil || got != want {
			t.Fatalf("%s: %+v, %v; want %+v", step, got, err, want)
		}
	}
	drain("during an outage", func(context.Context, *rheo.Delivery) error { return errors.New("the service is down") },
		rheo.DrainResult{Failed: keys, LastError: "the service is down", Waiting: events})
	_, err = group.RetryNow(ctx)
	must(err)
	drain("after the outage", checkOrder(t), rheo.DrainResult{Finished: events, DeadLetters: keys, Failed: keys, LastError: "no address"})
	_, err = group.RedriveAll(ctx, rheo.Filter{})
	must(err)
	drain("after a redrive", func(context.Context, *rheo.Delivery) error { return nil }, rheo.DrainResult{Finished: keys})
	info, err := stream.Info(ctx)
	must(err)
	if info.Events != keys {
		t.Errorf("retention has left %d events, want %d", info.Events, keys)
	}
}

// checkOrder also rejects the reminders.
func checkOrder(t *testing.T) rheo.Handler {
	t.Helper()
	var last sync.Map
	return func(_ context.Context, d *rheo.Delivery) error {
		if before, ok := last.Swap(d.Key, d.Sequence); ok && before.(int64) > d.Sequence {
			t.Errorf("%s: event %d comes after %d", d.Key, d.Sequence, before)
		}
		if d.Type == "reminder" {
			return rheo.Reject(errors.New("no address"))
		}
		return nil
	}
}
