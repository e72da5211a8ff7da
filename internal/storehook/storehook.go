// Package storehook gives stores and tools access to unexported parts of rheo and storekit. For example,
// pgstore.HandlePgxTx receives only a delivery, but needs the delivery's store before it begins the transaction.
//
// Package rheo assigns the variables in this file, so they cannot refer to its types and use any instead. Both sides
// use type assertions, which panic at run time on a mismatch.
package storehook

import "github.com/rheo-go/rheo/internal/dbpool"

// StoreOf returns the rheo.Store that a *rheo.Delivery came from. It returns rheo.ErrInvalid if the delivery did not
// come from a consumer or receiver.
var StoreOf func(delivery any) (store any, err error)

// CommitsAfter returns the Settlement.After that rheo.AckTx would use for a *rheo.Delivery. Call it only after StoreOf
// has accepted the delivery.
var CommitsAfter func(delivery any) (sequence int64)

// HandlerOf describes the handler of a []*rheo.Delivery to the code that runs its transaction.
var HandlerOf func(deliveries any) dbpool.Handler

// ResultAfterRollback implements storekit.RefuseContinue.
var ResultAfterRollback func(err error) error

// SamplePending is like rheo.Group.SamplePending, but lets package diagnosis choose the sample's start and size.
var SamplePending any

// SampleDeadLetters is like rheo.Group.RecentDeadLetters, but makes only one store call. Packages diagnosis and
// dashboard use it.
var SampleDeadLetters any

// NextScheduled is like rheo.Client.ScheduleInfos, but does not count the events. Package diagnosis uses it.
var NextScheduled any
