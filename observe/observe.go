// Package observe lets you measure what Rheo does, although Rheo depends on no library for metrics or traces. Rheo tells an
// [Observer] about each operation, and the observer passes that on to the library of your choice.
//
// If you use OpenTelemetry, package rheootel has a ready observer. To write your own, implement [Observer] and set it in
// rheo.Options. For example, this method of an observer logs slow handlers:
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

// Observer receives a call of Start and End around each operation, and a call of Notice for everything else that happens.
//
// Rheo calls it from many goroutines and waits for it, so it must be fast. It must not call the client that it observes, and
// it must not change the slices and maps that it receives. It never receives payloads.
type Observer interface {
	// Start returns the context for the operation: ctx, or one derived from it.
	Start(ctx context.Context, operation Operation) context.Context
	// End receives the context that Start returned.
	End(ctx context.Context, operation Operation, result Result)
	// Notice receives what happened to a consumer or an event.
	Notice(ctx context.Context, notice Notice)
}

// Injector is an [Observer] that adds metadata to events when they are appended, such as the ID of the current trace. If an
// event has an entry with the same name, the event keeps its own.
type Injector interface {
	Inject(ctx context.Context) map[string]string
}

// The names of operations that are not calls to the store.
const (
	OperationAppend   = "append"    // includes the checks before the call to the store
	OperationAppendTx = "append_tx" // your transaction may still roll back
	OperationHandle   = "handle"    // a handler runs
)

// Operation is something that takes time.
type Operation struct {
	// Name is one of the constants above, or "store." and the name of a method of the store, such as "store.fetch". If the method
	// runs in your transaction, which may still roll back, the name ends in "_tx", such as "store.settle_tx".
	Name string
	// Stream, Group and Consumer are empty if they do not apply.
	Stream, Group, Consumer string
	// Count is the number of events that were asked for: to append, to settle, or to return at most.
	Count int
	// Events describes the events that a handler gets.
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
	// Duplicates is the number of events of an append that the log already had.
	Duplicates int
	// Lost is the number of leases that had passed to another consumer.
	Lost int
	// Outcomes says for each event what the handler decided: "acknowledge", "retry", "reject" or "release". It is empty for an
	// event whose lease was lost while the handler worked.
	Outcomes []string
	Err      error
	// Reason is a short name for the kind of Err, such as "unavailable". Use it as a label. It is empty if Err is nil. For a
	// handler it is "error" or "panic".
	Reason string
}

// Kind says what a notice is about.
type Kind string

// The kinds of notices.
const (
	// Started, Stopping and Stopped follow the life of a consumer or receiver.
	Started  Kind = "started"
	Stopping Kind = "stopping"
	Stopped  Kind = "stopped"
	// StoreUnavailable means that the consumer cannot reach the store, and StoreAvailable that it can again.
	StoreUnavailable Kind = "store_unavailable"
	StoreAvailable   Kind = "store_available"
	// LeasesLost means that the consumer no longer holds some events, for example because another one has got them.
	LeasesLost Kind = "leases_lost"
	// DeadLetter means that the group has given up on events.
	DeadLetter Kind = "dead_letter"
	// Paused means that the last events of a consumer have all failed, probably because of an outage. It tries a few events from time to
	// time. Resumed means that one has succeeded.
	Paused  Kind = "paused"
	Resumed Kind = "resumed"
	// PartitionsBlocked means that the group gets no new events from some partitions, because too many of the earlier ones wait for a
	// retry. Consumers look for it once a minute.
	PartitionsBlocked   Kind = "partitions_blocked"
	PartitionsUnblocked Kind = "partitions_unblocked"
	// EventDropped means that a transaction has appended an event, and meanwhile another one has stored an event with the same ID and
	// different content. It has no group and no consumer.
	EventDropped Kind = "event_dropped"
)

// Notice is something that happened to a consumer, or to an event.
type Notice struct {
	Kind                    Kind
	Stream, Group, Consumer string
	// Count is the number of leases, dead letters, partitions or dropped events.
	Count int
	// Event is the event that became a dead letter or was dropped, or the first of them. It has no ID if the store has made the dead
	// letter, because each process that handled the event has ended.
	Event Event
	Err   error
}
