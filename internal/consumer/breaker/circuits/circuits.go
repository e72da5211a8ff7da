package circuits

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"
)

// One failing customer must not open the circuit of its event type, and an old backlog not that of new events. This
// file decides for which circuits a call counts, and which circuit applies to an event.

const (
	// maxCircuits bounds the memory. A key without a circuit still has the circuits of its wider scopes.
	maxCircuits = 20_000
	// keepTime is how long an unused circuit is kept. It is more than the longest default backoff.
	keepTime = 2 * time.Hour
	// SeveralEvents of a key must have failed before its quick retries count, and they count only beside a backlog.
	SeveralEvents = 3
	// QuietTime is how long a hold, and the breaker's incident, last without events. Others have finished them then.
	QuietTime = 3 * time.Minute
)

// Call describes a call of the handler.
type Call struct {
	Event
	Took   time.Duration
	IsSlow bool
	Reason string // of a failure
}

// usage is the part of a circuit that [Circuits] maintains.
type usage struct {
	Took   time.Duration // by its last slow or failed call; the breaker expects as much of the next
	usedAt time.Time
}

// Circuits has the circuits of one consumer. It is not safe for concurrent use.
type Circuits struct {
	// Everything is the circuit of all events. It is never slow, because that would leave no events to prefer.
	Everything  *Circuit
	LastSuccess time.Time // zero before the first

	byScope map[Scope]*Circuit
	// A wake-up brings many deferred events at once, so one success is too little to give them all handlers. They count as
	// slow until quickCallsNeeded more of their calls were quick.
	quickCallsNeeded int
}

// NewCircuits returns circuits that are all closed.
func NewCircuits() *Circuits {
	all := &Circuits{byScope: make(map[Scope]*Circuit)}
	for _, scope := range []Scope{untried, retried, everything} {
		all.byScope[scope] = &Circuit{Scope: scope}
	}
	all.Everything = all.byScope[everything]
	return all
}

// circuitsOf returns the circuits that exist for an event, the narrowest first.
func (all *Circuits) circuitsOf(e *Event) iter.Seq[*Circuit] {
	return func(yield func(*Circuit) bool) {
		for _, scope := range e.scopes() {
			if c := all.byScope[scope]; c != nil && !yield(c) {
				return
			}
		}
	}
}

// Find returns the worst state of an event's circuits, and the narrowest circuit with it. That is nil for [Closed].
// It marks that circuit as used, which keeps it in ListHolds and from ForgetUnused.
func (all *Circuits) Find(e *Event, now time.Time) (worst State, cause *Circuit) {
	for c := range all.circuitsOf(e) {
		state := c.State
		if c.Field == Earlier && all.quickCallsNeeded > 0 {
			state = max(state, Slow)
		}
		if state > worst {
			worst = state
			cause = c
		}
	}
	if cause != nil {
		cause.usedAt = now
	}
	return worst, cause
}

// CountFailures returns how many calls of a key have failed in a row.
func (all *Circuits) CountFailures(key string) int {
	if c := all.byScope[Scope{Key, key}]; c != nil {
		return c.streak.failures
	}
	return 0
}

// assignBlame returns the circuits that a bad call may count for. If its key or type is already known to be in the given
// state, that explains the call, and wider scopes are left out. It creates missing circuits, and notes the call's time.
func (all *Circuits) assignBlame(call *Call, explains State, now time.Time) (blamed []*Circuit) {
	for _, scope := range call.scopes() {
		c := all.byScope[scope]
		if c == nil {
			if scope.Field == "" || len(all.byScope) >= maxCircuits {
				continue
			}
			scope.Value = strings.Clone(scope.Value) // it may be part of a large reply of the store
			c = &Circuit{Scope: scope}
			all.byScope[scope] = c
		}
		c.usedAt = now
		c.Took = call.Took
		isOutdated := call.IsSlow && !all.findTroubleStart(call, c, now).After(c.workedAt) // a later call has worked
		if !isOutdated {
			blamed = append(blamed, c)
		}
		if c.State >= explains && c.Field != Earlier {
			break
		}
	}
	return blamed
}

// findTroubleStart returns when a bad call began, or earlier if it only continues the failures of its key. These
// are no news for a circuit of new events.
func (all *Circuits) findTroubleStart(call *Call, c *Circuit, now time.Time) time.Time {
	began := now.Add(-call.Took)
	key := all.byScope[Scope{Key, call.Key}]
	isForNewEvents := c.Field == Type || c.Field == Everything
	if isForNewEvents && key != nil && key.streak.failures > 0 && key.streak.began.Before(began) {
		return key.streak.began
	}
	return began
}

// NoteSlow counts a call that has become slow. It may still run.
func (all *Circuits) NoteSlow(call *Call, now time.Time) {
	all.noteSpeed(call)
	for _, c := range all.assignBlame(call, Slow, now) {
		if c.Field == Key || c.Field == Type && !call.WasDeferred {
			c.addSlowCall(now)
		}
	}
}

// NoteFailure counts a failed call.
func (all *Circuits) NoteFailure(call *Call, group *Group, now time.Time) {
	const callsPerPartition = 5
	all.noteSpeed(call)
	isNew := call.Attempt == 1 && !call.WasDeferred
	for _, c := range all.assignBlame(call, Open, now) {
		threshold := Threshold
		counts := isNew // a few bad events fail in a row all night, which says nothing about new ones
		switch {
		case c.Field == Key, c.Field == Earlier:
			counts = isNew || call.WasDeferred || call.IsSlow || group.HasBacklog && c.streak.failures >= SeveralEvents
		case c.Field == Everything && group.OrderedPartitions > 0: // only the first event of each partition can fail
			counts = true
			threshold = min(callsPerPartition*group.OrderedPartitions, Threshold)
		case c.Field == Everything:
			counts = isNew || all.SharesOutage(&call.Event, group)
		}
		if counts {
			c.addFailure(call, threshold, now)
		}
	}
}

// SharesOutage reports whether many events of the group fail, and nothing has succeeded here since this one was
// appended. Ten processes may share 25 failing events, so that none of them sees 20 new ones fail.
func (all *Circuits) SharesOutage(e *Event, group *Group) bool {
	return group.Failed >= Threshold && all.LastSuccess.Before(e.Time)
}

// NoteSuccess counts a call that has succeeded. It reports whether deferred events were waiting for a circuit whose
// state has now improved.
func (all *Circuits) NoteSuccess(call *Call, now time.Time) (needsWake bool) {
	all.noteSpeed(call)
	all.LastSuccess = now
	for c := range all.circuitsOf(&call.Event) {
		before := c.State
		c.addSuccess(call, now)
		if c.State < before && c.history.needsWake {
			c.history.needsWake = false
			needsWake = true
		}
	}
	return needsWake
}

func (all *Circuits) noteSpeed(call *Call) {
	switch {
	case call.IsSlow:
		all.quickCallsNeeded = Threshold
	case call.WasDeferred:
		all.quickCallsNeeded--
	}
}

// EndIncident stops treating deferred events as slow. Other processes may have finished them all, so that this one would
// wait for its quick calls until the next incident.
func (all *Circuits) EndIncident() { all.quickCallsNeeded = 0 }

// ForgetUnused removes the circuits of keys and types that have not been used for long. If room is short, it also
// removes the circuits that are not open.
func (all *Circuits) ForgetUnused(now time.Time) {
	isFull := len(all.byScope) >= maxCircuits
	maps.DeleteFunc(all.byScope, func(scope Scope, c *Circuit) bool {
		isUnused := now.Sub(c.usedAt) > keepTime
		if isUnused && scope.Field == Earlier {
			*c = Circuit{Scope: scope}
		}
		return (isUnused || isFull && c.State != Open) && (scope.Field == Key || scope.Field == Type)
	})
}

// Describe returns a circuit as a hold.
func (c *Circuit) Describe() Hold {
	if c.State == Slow {
		return Hold{Scope: c.Scope, Since: c.Since, IsSlow: true, Reason: SlowReason}
	}
	return Hold{Scope: c.Scope, Since: c.Since, Reason: c.streak.reason}
}

// ListHolds returns the open circuits, and then the slow ones whose events pile up: the widest first, then the
// oldest. It names [Earlier] only if nothing else explains why events wait.
func (all *Circuits) ListHolds(now time.Time) (list []Hold) {
	var earlier []Hold
	for _, c := range all.byScope {
		isOpen := c.State == Open && now.Sub(c.usedAt) < QuietTime && !all.hasNarrowerCause(c)
		isDeferring := c.State == Slow && c.isPilingUp(now)
		switch {
		case c.Field != Earlier && (isOpen || isDeferring):
			list = append(list, c.Describe())
		case isOpen:
			earlier = append(earlier, c.Describe())
		}
	}
	if len(list) == 0 && len(earlier) > 0 {
		return []Hold{slices.MinFunc(earlier, compareHolds)}
	}
	slices.SortFunc(list, compareHolds)
	return list
}

// hasNarrowerCause reports whether all failures of a circuit belong to one key or type whose circuit is open, too.
func (all *Circuits) hasNarrowerCause(c *Circuit) bool {
	for narrower := range all.circuitsOf(&Event{Key: c.streak.onlyKey, Type: c.streak.onlyType}) {
		if narrower.State == Open {
			return narrower != c
		}
	}
	return false
}

func compareHolds(a, b Hold) int {
	rank := func(h Hold) int {
		fields := []Field{Everything, Type, Key}
		if h.IsSlow {
			return len(fields) + slices.Index(fields, h.Field)
		}
		return slices.Index(fields, h.Field)
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), a.Since.Compare(b.Since), cmp.Compare(a.Value, b.Value))
}
