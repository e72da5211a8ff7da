// Package circuits tells from the calls of a handler which events are slow, and which keep failing. Package breaker acts
// on that, and docs/design/consumers.md has the rule of both.
//
// The terms:
//
//   - A scope is a set of events: those of one key, those of one type, deferred events, or everything.
//     Deferred events have the field [Earlier], and two scopes: untried at their first attempt, and retried after it.
//   - A call is slow if it takes much longer than is usual for its consumer (speed.go).
//   - The circuit of a scope counts its slow and failed calls in a row. It is closed, slow or open.
//   - A hold is a circuit as operators see it.
//   - To defer an event is to give it back to the store with a delay and a mark.
//   - A probe is an event that is tried although its circuit is not closed.
//   - To wake a deferred event is to make it due before its delay is over.
//
// The package has no I/O, no clock and no lock. Each consumer has its own circuits, and stores only their holds.
package circuits

import "time"

// Field says what the events of a [Scope] have in common.
type Field string

// The fields of scopes. They are converted to rheo.HoldKind and stored, so their texts must equal its constants.
const (
	Key        Field = "key"
	Type       Field = "type"
	Earlier    Field = "earlier" // they were deferred
	Everything Field = "everything"
)

// Scope names a set of events.
type Scope struct {
	Field Field
	Value string
}

// Deferred events have two scopes, so that failed events do not stop the events that no handler has seen.
var (
	untried    = Scope{Earlier, "untried"}
	retried    = Scope{Earlier, "retried"}
	everything = Scope{Field: Everything}
)

// Hold says that the events of a scope get only a part of the handlers.
type Hold struct {
	Scope
	IsSlow bool // its circuit is not open
	Reason string
	Since  time.Time
}

// SlowReason is the reason of each slow hold. A stored hold is known as slow by it, so it must not change.
const SlowReason = "calls take much longer than usual"

// Event has what the rules need to know of a leased event.
type Event struct {
	Key, Type   string
	Time        time.Time
	Attempt     int // begins at 1 again when the handler saves progress with rheo.Continue
	WasDeferred bool
	WasWoken    bool
}

// scopes returns the scopes of an event, the narrowest first. Those that it lacks are zero, and have no circuit.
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

// Group has what the rules need to know of the group.
type Group struct {
	MaxAttempts                  int // below 1, there is no limit
	MinRetryDelay, MaxRetryDelay time.Duration
	// OrderedPartitions is the number of partitions if each is handled in order. Otherwise it is 0.
	OrderedPartitions int
	// LimitsKeys is true if MaxPerKey limits how many events of a key may be in flight.
	LimitsKeys bool
	// Failed is about how many events of the group wait for a retry, in all processes together.
	Failed int64
	// HasBacklog is true if events are deferred, and many wait. The breaker fills it in, and its consumer the rest.
	HasBacklog bool
}
