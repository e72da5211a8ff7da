// Package storehook gives stores and tools what rheo and storekit know and do not export. For example, pgstore.HandlePgxTx gets only a
// delivery, and needs its store before the transaction begins. Package rheo sets the variables of this file, so its
// types cannot be named here. Both sides assert them, and a mismatch panics at run time.
package storehook

import "github.com/rheo-go/rheo/internal/dbpool"

// StoreOf returns the rheo.Store that a *rheo.Delivery has come from. If no consumer or receiver has got the delivery, the error is rheo.ErrInvalid.
var StoreOf func(delivery any) (store any, err error)

// CommitsAfter returns the field After of the settlement that rheo.AckTx would make for a *rheo.Delivery, if StoreOf has accepted it.
var CommitsAfter func(delivery any) (sequence int64)

// HandlerOf returns where the handler of a *rheo.Delivery reports its waits for connections.
var HandlerOf func(delivery any) dbpool.Handler

// ResultAfterRollback implements storekit.RefuseContinue.
var ResultAfterRollback func(err error) error

// SamplePending is a function like rheo.Group.SamplePending with a choice of start and size, for package diagnosis.
var SamplePending any

// SampleDeadLetters is a function like rheo.Group.RecentDeadLetters that makes one store call, for diagnosis and dashboard.
var SampleDeadLetters any

// NextScheduled is a function like rheo.Client.ScheduleInfos that does not count the events, for package diagnosis.
var NextScheduled any
