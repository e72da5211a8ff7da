package rheo

import (
	"log/slog"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/internal/testhook"
)

// This file gives other packages of Rheo what this one does not export. Packages storehook and testhook describe each
// hook.

func init() {
	storehook.CommitsAfter = func(delivery any) int64 { return delivery.(*Delivery).held.CommitsAfter() }
	storehook.HandlerOf = func(delivery any) dbpool.Handler {
		d := delivery.(*Delivery)
		if d == nil || d.held == nil {
			return dbpool.Handler{Logger: slog.Default(), Meter: new(dbpool.Meter)}
		}
		run := consumer.RunOf(d.held)
		return dbpool.Handler{Logger: groupOf(run).stream.client.logger, Meter: &run.Pool}
	}
	storehook.StoreOf = func(delivery any) (any, error) {
		d := delivery.(*Delivery)
		if d == nil || d.held == nil {
			return nil, invalidf("delivery", "has no lease; pass a delivery that your handler or Receive got")
		}
		return groupOf(consumer.RunOf(d.held)).stream.client.store.innermost(), nil
	}
	// The compiler does not check these two signatures. diagnosis/reader.go asserts them, and panics if they differ.
	storehook.PendingAfter = (*Group).pendingEventsAfter
	storehook.NextScheduled = (*Client).findNextScheduled
	testhook.SimulateProcess = func(client any) {
		if c, ok := client.(*Client); ok {
			c.consumers.SimulateProcess()
		}
	}
}
