// Package rheohook gives the functions of [storehook.Funcs] the types of package rheo, so that the compiler checks
// every call.
package rheohook

import (
	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storehook"
)

// Funcs holds the unexported functions of package rheo. Its type arguments must match those in internal_hooks.go, or every
// program and test that imports this package panics as it starts.
var Funcs = storehook.Registered.(storehook.Funcs[
	rheo.Client, rheo.Store, rheo.Group, rheo.GroupInfo, rheo.Delivery, rheo.PendingEvent, rheo.DeadLetter, rheo.ScheduleInfo,
])

// Jobs is like Funcs, for the functions that package jobs needs.
var Jobs = storehook.RegisteredForJobs.(storehook.JobFuncs[
	rheo.Client, rheo.Stream, rheo.Group, rheo.Consumer, rheo.Event, rheo.Delivery, rheo.Filter, rheo.Tx, rheo.DrainResult, rheo.Health, rheo.TypeHandler,
])
