package rheo

import (
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/internal/testhook"
)

// This file exposes unexported functions to Rheo's other packages. The hooks are documented in storehook and testhook.

func init() {
	storehook.CommitsAfter = func(delivery any) int64 { return delivery.(*Delivery).held.CommitsAfter() }
	storehook.HandlerOf = func(deliveries any) dbpool.Handler { return describeHandler(deliveries.([]*Delivery), nil) }
	storehook.StoreOf = func(delivery any) (any, error) { return delivery.(*Delivery).findStore() }
	storehook.ResultAfterRollback = resultAfterRollback
	// The compiler can't check these signatures. diagnosis/reader.go type-asserts them, and panics on a mismatch.
	storehook.SamplePending = (*Group).samplePending
	storehook.SampleDeadLetters = (*Group).sampleDeadLetters
	storehook.NextScheduled = (*Client).findNextScheduled
	testhook.SimulateProcess = func(client any) {
		if c, ok := client.(*Client); ok {
			c.consumers.SimulateProcess()
		}
	}
}
