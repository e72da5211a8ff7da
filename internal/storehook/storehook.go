// Package storehook gives stores and tools access to unexported parts of rheo and storeparts. For example,
// pgstore's transactor receives only a delivery, but needs the delivery's store before it begins the transaction.
package storehook

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/store"
)

// Funcs lists the unexported functions of package rheo that other packages need. Since rheo imports this package, its
// types are parameters here, under their own names. Call the functions through package rheohook.
type Funcs[Client, Store, Group, GroupInfo, Delivery, PendingEvent, DeadLetter, ScheduleInfo any] struct {
	// StoreOf returns the store that a delivery came from, without its wrappers. It returns rheo.ErrInvalid if the
	// delivery did not come from a consumer or receiver.
	StoreOf func(d *Delivery) (Store, error)
	// CommitsAfter returns the Settlement.After that rheo.AckTx would use. Call it only after StoreOf has accepted the
	// delivery.
	CommitsAfter func(d *Delivery) (sequence int64)
	// HandlerOf describes the deliveries' handler to the code that runs its transaction.
	HandlerOf func(deliveries ...*Delivery) dbpool.Handler
	// ResultAfterRollback implements storeparts.RefuseContinue.
	ResultAfterRollback func(err error) error

	// SamplePending is like rheo.Group.SamplePending, but lets the caller choose the sample's start and size.
	SamplePending func(g *Group, ctx context.Context, r store.PendingRequest, reads int) ([]PendingEvent, error)
	// SampleDeadLetters is like rheo.Group.RecentDeadLetters, but makes only one store call.
	SampleDeadLetters func(g *Group, ctx context.Context, info *GroupInfo, since time.Time) (letters []DeadLetter, isCut bool, err error)
	// NextScheduled is like rheo.Client.ScheduleInfos, but does not count the events.
	NextScheduled func(c *Client, ctx context.Context, streams []string) (map[string]ScheduleInfo, error)

	// LimitKeeperOf returns the client's store, whose methods return rheo.ErrUnsupported if it keeps no records.
	LimitKeeperOf func(c *Client) store.LimitKeeper
	// RetryNow is like rheo.Group.RetryNow for the given events.
	RetryNow func(g *Group, ctx context.Context, events ...PendingEvent) (int, error)
	// EndKeyThrottle is the second half of rheo.Group.RetryKeyNow.
	EndKeyThrottle func(g *Group, ctx context.Context, key string) (wasThrottled bool, err error)
	// CountStranded returns how many other dead letters a redrive of the given ones would leave overtaken, and
	// what the group orders by.
	CountStranded func(g *Group, ctx context.Context, letters ...DeadLetter) (count int, unit string, err error)
	// FindTrial chooses one of an ordered group's dead letters that a redrive would not leave. If it would leave them all,
	// the error is that of the redrive.
	FindTrial func(g *Group, ctx context.Context, letters ...DeadLetter) (store.Place, error)
	// RaiseAttempts sets the MaxAttempts of the group that info describes, on behalf of a job's policy.
	RaiseAttempts func(g *Group, ctx context.Context, info *GroupInfo, limit int) error

	// SimulateProcess makes a client behave as if it were in a separate process. Only tests use it.
	SimulateProcess func(c *Client)
}

// Registered holds the [Funcs] that package rheo has filled in.
var Registered any
