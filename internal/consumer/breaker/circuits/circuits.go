package circuits

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"
)

// One failing customer must not open the circuit of its event type, and an old backlog must not open the circuits of
// new events. This file decides which circuits a call counts against, and which circuit applies to an event.

const (
	// maxCircuits bounds memory use. A key that gets no circuit is still covered by its wider scopes.
	maxCircuits = 20_000
	// keepTime is how long an unused circuit is kept. It exceeds the longest default backoff.
	keepTime = 2 * time.Hour
	// SeveralEvents is how many of a key's events must have failed before retries that fail quickly count against its
	// circuit. Even then, they count only if the group has a backlog. A single bad event must not qualify just because
	// an outage made it a probe, or an open circuit would delay its last attempts by up to a minute.
	SeveralEvents = 3
	// QuietTime is how long a hold, or the breaker's incident, lasts without events. After that, we assume that other
	// processes have finished them.
	QuietTime = 3 * time.Minute
)

// Call describes a handler call.
type Call struct {
	Event
	Took   time.Duration
	IsSlow bool
	Reason string // the error text, if the call failed
}

func (c *Call) isNew() bool { return c.Attempt == 1 && !c.WasDeferred }

type usage struct {
	Took   time.Duration // duration of the last slow or failed call, as an estimate for the next
	usedAt time.Time
}

// Circuits holds one consumer's circuits. It is not safe for concurrent use.
type Circuits struct {
	// Everything is the circuit for all events. It is never slow, because there would be no other events to prefer.
	Everything  *Circuit
	LastSuccess time.Time // zero until a call has succeeded

	byScope               map[Scope]*Circuit
	keyChance, typeChance chance
	// A wake-up makes many deferred events due at once, and one success isn't enough to trust them with every handler.
	// After a slow call, they count as slow until quickCallsNeeded of them have been handled quickly.
	quickCallsNeeded int

	// BlocksKeys is true while events are waiting behind earlier ones of their key (balance.go).
	BlocksKeys bool

	provenAt   time.Time             // when a success last proved that the service is up (allowance.go)
	allowances map[string]*allowance // by event type
	balance    balance               // of all events (balance.go)
}

// NewCircuits returns circuits that are all closed.
func NewCircuits() *Circuits {
	all := &Circuits{
		byScope: make(map[Scope]*Circuit), allowances: make(map[string]*allowance), balance: newBalance(),
		keyChance: chance{least: 1}, typeChance: chance{least: slowThreshold},
	}
	for _, scope := range []Scope{untried, retried, everything} {
		all.byScope[scope] = &Circuit{Scope: scope}
	}
	all.Everything = all.byScope[everything]
	return all
}

// circuitsOf yields an event's existing circuits, narrowest first.
func (all *Circuits) circuitsOf(e *Event) iter.Seq[*Circuit] {
	return func(yield func(*Circuit) bool) {
		for _, scope := range e.scopes() {
			if c := all.byScope[scope]; c != nil && !yield(c) {
				return
			}
		}
	}
}

// Find returns the worst state among an event's circuits and the narrowest circuit in that state, or nil if all are
// closed. It marks that circuit as used, which ListHolds and ForgetUnused depend on.
func (all *Circuits) Find(e *Event, now time.Time) (worst State, cause *Circuit) {
	return all.findWorst(e, false, now)
}

// FindObstacle is like Find, but it skips the open circuits that the event's allowance lets it pass.
func (all *Circuits) FindObstacle(e *Event, now time.Time) (worst State, cause *Circuit) {
	return all.findWorst(e, all.hasAllowance(e), now)
}

func (all *Circuits) findWorst(e *Event, hasAllowance bool, now time.Time) (worst State, cause *Circuit) {
	for c := range all.circuitsOf(e) {
		state := c.State
		if state == Open && hasAllowance && c.Field != Key {
			state = Closed
		}
		if c.Field == Earlier && all.quickCallsNeeded > 0 {
			state = max(state, Slow)
		}
		if state > worst {
			worst = state
			cause = c
		}
	}
	if e.Attempt > 1 && worst < Open {
		if c := all.findOpenRetries(e.Type); c != nil {
			worst = Open
			cause = c
		}
	}
	if cause != nil {
		cause.usedAt = now
	}
	return worst, cause
}

// CountFailures returns the number of a key's consecutive failures.
func (all *Circuits) CountFailures(key string) int {
	if c := all.byScope[Scope{Key, key}]; c != nil {
		return c.streak.failures
	}
	return 0
}

// assignBlame returns the circuits that a slow or failed call may count against, creating any that are missing. If the
// circuit of the call's key or type is already in a state at least as bad as explains, that accounts for the call, and
// the wider circuits are left out.
func (all *Circuits) assignBlame(call *Call, explains State, now time.Time) (blamed []*Circuit) {
	for _, scope := range call.scopes() {
		c := all.byScope[scope]
		if c == nil {
			if scope.Field == "" || len(all.byScope) >= maxCircuits {
				continue
			}
			scope.Value = strings.Clone(scope.Value) // the string may be part of a large reply from the store
			c = &Circuit{Scope: scope}
			all.byScope[scope] = c
		}
		c.usedAt = now
		c.Took = call.Took
		// A slow call says nothing about a circuit in which a later call has already succeeded quickly.
		isOutdated := call.IsSlow && !all.findTroubleStart(call, c, now).After(c.workedAt)
		if !isOutdated {
			blamed = append(blamed, c)
		}
		if c.State >= explains && c.Field != Earlier {
			break
		}
	}
	return blamed
}

// findTroubleStart returns when a slow or failed call started. For the circuit of a type or of all events, it returns
// when the call's key started failing if that is earlier, because further failures of a failing key say nothing about
// other events.
func (all *Circuits) findTroubleStart(call *Call, c *Circuit, now time.Time) time.Time {
	began := now.Add(-call.Took)
	key := all.byScope[Scope{Key, call.Key}]
	isForNewEvents := c.Field == Type || c.Field == Everything
	if isForNewEvents && key != nil && key.streak.failures > 0 && key.streak.began.Before(began) {
		return key.streak.began
	}
	return began
}

// NoteSlow counts a call that has become slow, and may still be running. A key or type turns slow only if there are
// other events to prefer.
func (all *Circuits) NoteSlow(call *Call, others Others, now time.Time) {
	all.noteSpeed(call)
	speaksForType := others.Types && !call.WasDeferred
	for _, c := range all.assignBlame(call, Slow, now) {
		switch {
		case c.Field == Key && others.Keys:
			speaksForType = speaksForType && c.slowCalls == 0 // one key must not make its type slow
			c.addSlowCall(all.keyChance.threshold(), now)
		case c.Field == Type && speaksForType:
			c.addSlowCall(all.typeChance.threshold(), now)
		}
	}
}

// NoteFailure counts a failed call.
func (all *Circuits) NoteFailure(call *Call, group *Group, now time.Time) {
	const callsPerPartition = 5
	all.noteSpeed(call)
	all.spendAllowance(call)
	all.weighFailure(call, now)
	isNew := call.isNew()
	for _, c := range all.assignBlame(call, Open, now) {
		threshold := Threshold
		counts := isNew // a few bad events can fail their retries all night, which says nothing about new ones
		switch {
		case c.Field == Key, c.Field == Earlier:
			counts = isNew || call.WasDeferred || call.IsSlow || group.HasBacklog && c.streak.events >= SeveralEvents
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

// SharesOutage reports whether many of the group's events have failed, and nothing has succeeded in this process since
// e was appended. It detects an outage that is spread over processes: if ten share 25 failing events, none sees enough
// failures to open a circuit.
func (all *Circuits) SharesOutage(e *Event, group *Group) bool {
	return group.Failed >= Threshold && all.LastSuccess.Before(e.Time)
}

// NoteSuccess counts a successful call. It returns the circuits that it improved and that deferred events wait for.
func (all *Circuits) NoteSuccess(call *Call, now time.Time) (recovered []*Circuit) {
	all.noteSpeed(call)
	all.LastSuccess = now
	all.keyChance.countSuccess()
	all.typeChance.countSuccess()
	for c := range all.circuitsOf(&call.Event) {
		before := c.State
		if !call.IsSlow {
			all.noteEndOfSlowCalls(c)
		}
		c.addSuccess(call, now)
		if c.State < before && c.history.needsWake {
			c.history.needsWake = false
			recovered = append(recovered, c)
		}
	}
	return append(recovered, all.weighSuccess(call, now)...)
}

// noteEndOfSlowCalls learns from a quick success how many slow calls happen by chance. Calls that were failing were
// trouble, however few they were.
func (all *Circuits) noteEndOfSlowCalls(c *Circuit) {
	switch {
	case c.slowCalls == 0, c.State == Open:
	case c.Field == Key:
		all.keyChance.noteSeries(c.slowCalls)
	case c.Field == Type:
		all.typeChance.noteSeries(c.slowCalls)
	}
}

func (all *Circuits) noteSpeed(call *Call) {
	switch {
	case call.IsSlow:
		all.quickCallsNeeded = Threshold
	case call.WasDeferred:
		all.quickCallsNeeded--
	}
}

// EndIncident stops treating deferred events as slow. Other processes may have finished them all, leaving none for this
// process to see succeed. It also ends the allowances.
func (all *Circuits) EndIncident() {
	all.quickCallsNeeded = 0
	all.provenAt = time.Time{}
	all.balance.endIncident()
	for eventType, a := range all.allowances {
		a.provenAt = time.Time{}
		a.spent = 0
		a.balance.endIncident()
		if a.balance.retries.State == Closed {
			delete(all.allowances, eventType)
		}
	}
}

// ForgetUnused removes or resets the circuits that haven't been used for keepTime, except the circuit for all events.
// At maxCircuits, it also removes the key and type circuits that aren't open.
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

// Describe returns the circuit as a hold.
func (c *Circuit) Describe() Hold {
	if c.State == Slow {
		return Hold{Scope: c.Scope, Since: c.Since, IsSlow: true, Reason: SlowReason}
	}
	return Hold{Scope: c.Scope, Since: c.Since, Reason: c.streak.reason}
}

// ListHolds returns the open circuits, followed by the slow ones whose events are piling up. Each part is sorted widest
// first, then oldest first. An [Earlier] circuit is listed only if nothing else explains why events are waiting.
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

// hasNarrowerCause reports whether all of a circuit's failures belong to one key or type whose own circuit is open.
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
