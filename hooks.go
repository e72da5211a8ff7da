package rheo

import (
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/storehook"
)

// This file exposes unexported functions to Rheo's other packages, which call them through package rheohook.

func init() {
	storehook.Registered = storehook.Funcs[Client, Store, Group, GroupInfo, Delivery, PendingEvent, DeadLetter, ScheduleInfo]{
		StoreOf:             (*Delivery).findStore,
		CommitsAfter:        func(d *Delivery) int64 { return d.held.CommitsAfter() },
		HandlerOf:           func(deliveries ...*Delivery) dbpool.Handler { return describeHandler(deliveries, nil) },
		ResultAfterRollback: resultAfterRollback,
		SamplePending:       (*Group).samplePending,
		SampleDeadLetters:   (*Group).sampleDeadLetters,
		NextScheduled:       (*Client).findNextScheduled,
		SimulateProcess:     func(c *Client) { c.consumers.SimulateProcess() },
	}
}
