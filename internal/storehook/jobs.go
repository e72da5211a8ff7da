package storehook

import (
	"context"
	"database/sql"
	"log/slog"
)

// JobFuncs is like [Funcs], for what only package jobs needs.
type JobFuncs[Client, Stream, Consumer, Event, Delivery, Filter, Tx, SQLExecutor any] struct {
	// Describe returns the client's logger and process name.
	Describe func(c *Client) (logger *slog.Logger, process string)
	// OpenTx returns the transaction and the pool behind a Tx from rheo.NewTransactor. For any other Tx, pool is nil.
	OpenTx func(tx Tx) (executor SQLExecutor, pool *sql.DB)
	// PrepareEvent validates an event and fills in its defaults, as an append would.
	PrepareEvent func(s *Stream, e *Event) error
	// ParseErasure validates a filter as rheo.Stream.Erase does, and returns a function that applies it.
	ParseErasure func(f Filter) (matches func(*Event) bool, err error)
	// IsStrict reports whether the delivery's group has StrictOrder.
	IsStrict func(d *Delivery) bool
	// IsAckedTx reports whether rheo.AckTx has accepted the delivery.
	IsAckedTx func(d *Delivery) bool
	// SetCompanion makes the consumer run a task for as long as it runs itself, and another after each drain.
	SetCompanion func(c *Consumer, task, afterDrain func(context.Context))
}

// RegisteredForJobs holds the [JobFuncs] that package rheo has filled in.
var RegisteredForJobs any
