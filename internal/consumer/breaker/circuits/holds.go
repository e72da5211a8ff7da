// Package circuits works out from a handler's calls which events are slow and which keep failing. Package breaker acts
// on the result, and defines the terms defer, wake, probe and hold. docs/design/consumers.md explains the rules.
//
// A scope is a set of events: one key, one type, deferred events, or everything. Each scope has a circuit, which counts
// consecutive slow and failed calls and is closed, slow or open. A call is slow if it takes much longer than usual for
// its event type.
//
// The package has no I/O, clock or lock. Each consumer has its own circuits, and stores only their holds.
package circuits

import "time"

// Field says what the events of a [Scope] have in common.
type Field string

// These values are converted to rheo.HoldKind and stored, so they must match its constants.
const (
	Key        Field = "key"
	Type       Field = "type"
	Earlier    Field = "earlier" // deferred events
	Everything Field = "everything"
)

// Scope names a set of events.
type Scope struct {
	Field Field
	Value string
}

// Deferred events have two scopes, so that events that have failed don't hold up events that no handler has seen.
var (
	untried    = Scope{Earlier, "untried"}
	retried    = Scope{Earlier, "retried"}
	everything = Scope{Field: Everything}
)

// Hold says that a scope's events are limited to some of the handlers.
type Hold struct {
	Scope
	IsSlow bool // the circuit is slow rather than open
	Reason string
	Since  time.Time
}

// SlowReason is the reason of every slow hold. It must not change, because it identifies a stored hold as slow.
const SlowReason = "calls take much longer than usual"

// Event is what the circuits need to know about a leased event.
type Event struct {
	Key, Type   string
	Sequence    int64
	Time        time.Time
	Attempt     int // restarts at 1 when the handler saves progress with rheo.Continue
	WasDeferred bool
	WasWoken    bool
}

// scopes returns an event's scopes, narrowest first. A scope that doesn't apply is zero, and has no circuit.
func (e *Event) scopes() [4]Scope {
	var key, eventType, earlier Scope
	if e.Key != "" {
		key = Scope{Key, e.Key}
	}
	if e.Type != "" {
		eventType = Scope{Type, e.Type}
	}
	switch {
	case e.WasDeferred && e.Attempt > 1:
		earlier = retried
	case e.WasDeferred:
		earlier = untried
	}
	return [4]Scope{key, eventType, earlier, everything}
}

// Group is what the circuits need to know about the group.
type Group struct {
	MaxAttempts                  int // unlimited if below 1
	MinRetryDelay, MaxRetryDelay time.Duration
	// OrderedPartitions is the number of partitions with OrderingPartition, and 0 otherwise.
	OrderedPartitions int
	// LimitsKeys is true if MaxPerKey limits how many events of a key may be in flight.
	LimitsKeys bool
	// Failed is roughly how many of the group's events are waiting for a retry.
	Failed int64
	// HasBacklog is true if many events are waiting during an incident. The breaker sets this field, and its owner sets
	// the others.
	HasBacklog bool
}
