package rheo

import (
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/internal/testhook"
)

// This file gives other packages of Rheo what this one does not export. Packages storehook and testhook describe each
// hook.

func init() {
	storehook.CommitsAfter = func(delivery any) int64 { return delivery.(*Delivery).held.CommitsAfter() }
	storehook.HandlerOf = func(deliveries any) dbpool.Handler { return describeHandler(deliveries.([]*Delivery), nil) }
	storehook.ListOpenTxs = listOpenTxs
	storehook.StoreOf = func(delivery any) (any, error) { return delivery.(*Delivery).findStore() }
	storehook.ResultAfterRollback = resultAfterRollback
	// The compiler does not check these signatures. diagnosis/reader.go asserts them, and panics if they differ.
	storehook.SamplePending = (*Group).samplePending
	storehook.SampleDeadLetters = (*Group).sampleDeadLetters
	storehook.NextScheduled = (*Client).findNextScheduled
	testhook.SimulateProcess = func(client any) {
		if c, ok := client.(*Client); ok {
			c.consumers.SimulateProcess()
		}
	}
}
