// Package observe defines the hooks for instrumenting Rheo, which does not itself depend on any metrics or tracing
// library. Rheo reports each operation to an [Observer], which passes it on to the library of your choice.
//
// If you use OpenTelemetry, package rheootel provides a ready-made observer. To write your own, implement
// [Observer] and set it in rheo.Options. For example, this End method logs slow handlers:
//
//	func (slowLog) End(ctx context.Context, operation observe.Operation, result observe.Result) {
//		if operation.Name == observe.OperationHandle && result.Duration > time.Second {
//			slog.WarnContext(ctx, "slow handler", "group", operation.Group, "took", result.Duration)
//		}
//	}
package observe

import (
	"context"
	"time"
)

// Observer is notified of what a client does. Start and End are called around each operation, and Notice is called
// for everything else.
//
// The methods are called synchronously from many goroutines, so they must be fast and safe for concurrent use. They
// must not call the client that they observe, or modify the slices and maps that they receive. Payloads are never
// passed to an observer.
type Observer interface {
	// Start is called before an operation, and returns the context for it: either ctx or a context derived from ctx.
	Start(ctx context.Context, operation Operation) context.Context
	// End is called after an operation, with the context that Start returned.
	End(ctx context.Context, operation Operation, result Result)
	// Notice reports something that happened to a consumer or an event.
	Notice(ctx context.Context, notice Notice)
}

// Injector is an [Observer] that adds metadata to events when they are appended, such as the ID of the current
// trace. Injected entries never overwrite the event's own.
type Injector interface {
	Inject(ctx context.Context) map[string]string
}

// The names of operations that are not calls to the store.
const (
	OperationAppend   = "append"    // includes validation before the call to the store
	OperationAppendTx = "append_tx" // your transaction may still roll back
	OperationHandle   = "handle"    // one handler call
)

// Operation describes a timed unit of work, such as an append or a handler call.
type Operation struct {
	// Name is a constant such as [OperationHandle], or "store." followed by the name of a store method, such as
	// "store.fetch". If the method runs in your transaction, which may still roll back, the name ends in "_tx",
	// such as "store.settle_tx".
	Name string
	// Stream, Group and Consumer are empty if they do not apply.
	Stream, Group, Consumer string
	// Count is the number of events to append or settle, or the maximum number to return.
	Count int
	// Events describes the events that are passed to the handler.
	Events []Event
}

// Event describes an event without its payload.
type Event struct {
	ID, Type  string
	Partition int
	Sequence  int64
	Timestamp time.Time
	Metadata  map[string]string
	Attempt   int
}

// Result describes how an operation ended.
type Result struct {
	Duration time.Duration
	// Count is the number of events that were appended, read, fetched or settled.
	Count int
	// Duplicates is the number of appended events that were already in the log.
	Duplicates int
	// Lost is the number of leases that another consumer had taken over.
	Lost int
	// Outcomes lists the handler's result for each event: "acknowledge", "retry", "reject" or "release". An entry
	// is empty if the event's lease was lost while the handler was running.
	Outcomes []string
	// RoutedType is the type whose handler in rheo.Route or rheo.HandleTypes got the events, or else [OtherType] or
	// [MixedTypes]. Use it as a label instead of [Event].Type, which a producer can choose freely. An event of an older
	// type has the name of the type that upgrades it. RoutedType is empty unless the operation is a handler call.
	RoutedType string
	Err        error
	// Reason is a short name for the kind of Err, such as "unavailable". Use it as a label. It is empty if Err is nil.
	// For a handler it is "error" or "panic".
	Reason string
}

// The values of [Result].RoutedType that aren't the name of a type.
const (
	// OtherType means that the call didn't reach a handler for its events' type. The program may have no such handler or
	// no router, or middleware may have returned early.
	OtherType = "_OTHER"
	// MixedTypes means that the events of a batch were routed differently.
	MixedTypes = "_MIXED"
)

// Kind says what a notice is about.
type Kind string

// The kinds of notices.
const (
	// Started, Stopping and Stopped mark the lifecycle of a consumer or receiver.
	Started  Kind = "started"
	Stopping Kind = "stopping"
	Stopped  Kind = "stopped"
	// StoreUnavailable means that the consumer cannot reach the store, and StoreAvailable means that it has
	// reconnected.
	StoreUnavailable Kind = "store_unavailable"
	StoreAvailable   Kind = "store_available"
	// LeasesLost means that the consumer lost its leases on some events, for example because another consumer took
	// them over.
	LeasesLost Kind = "leases_lost"
	// DeadLetter means that the group has given up on events.
	DeadLetter Kind = "dead_letter"
	// Paused means that the circuit breaker opened because all of a consumer's recent events failed, probably due
	// to an outage. The consumer periodically probes with a few events, and Resumed means that one of them
	// succeeded.
	Paused  Kind = "paused"
	Resumed Kind = "resumed"
	// PartitionsBlocked means that the group is receiving no new events from some partitions because too many
	// earlier ones are waiting for a retry. Consumers check for this once a minute.
	PartitionsBlocked   Kind = "partitions_blocked"
	PartitionsUnblocked Kind = "partitions_unblocked"
	// EventDropped means that an event appended in a transaction was dropped, because a concurrent transaction
	// stored different content under the same ID. The notice has no group or consumer.
	EventDropped Kind = "event_dropped"
)

// Notice is something that happened to a consumer, or to an event.
type Notice struct {
	Kind                    Kind
	Stream, Group, Consumer string
	// Count is the number of leases, dead letters, partitions or dropped events.
	Count int
	// Event is the event that became a dead letter or was dropped, or the first of them. It has no ID if the store
	// dead-lettered it as a poison message, because every process that handled it died.
	Event Event
	Err   error
}
