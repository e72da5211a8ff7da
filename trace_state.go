package rheo

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// A group keeps no record of a successfully handled event. This file infers an event's state from what the group does
// keep: its progress, pending events, dead letters, filter and store.History.
//
// These functions do no I/O, so a rule that needs a new fact also requires a change to trace_read.go. A new State needs
// a description in event_state.go, and a new reason for waiting must also be added to waitObstacle in wait_waiter.go.

// eventFacts is everything that a group has stored about one event.
type eventFacts struct {
	group  *GroupInfo
	filter []store.Predicate // the group's filter
	limits []Limit           // group-wide and per key, possibly including other keys

	isFinished bool                // the group has handled or skipped the event
	pending    *store.PendingEvent // nil unless the event is pending
	deadLetter *DeadLetter         // nil unless the event is a dead letter
}

// concludeState returns an event's state and, if it is waiting, the reason.
func concludeState(e *TracedEvent, facts *eventFacts) EventState {
	state := chooseState(e, facts)
	state.Group = facts.group.Name
	if state.State == StateNotReached || state.State == StateWaiting || state.State == StateFailed {
		state.Why = explainWait(facts.group, facts.limits, &e.Event, &state)
	}
	return state
}

// chooseState depends on the order of its cases: records about the event itself take precedence over inferences.
func chooseState(e *TracedEvent, facts *eventFacts) EventState {
	at := offset{e.Partition, e.Sequence}
	history := &facts.group.History
	isRemoved := e.Payload == nil // trimmed or erased, so check IsErased first
	switch {
	case e.IsErased:
		return EventState{State: StateErased}
	case facts.deadLetter != nil:
		letter := facts.deadLetter
		return EventState{State: StateDeadLetter, Attempts: letter.Attempts, Error: letter.Reason, At: letter.FailedAt}
	case facts.pending != nil:
		return describePending(facts.pending)
	case facts.isFinished && at.partition < len(history.Start) && at.sequence <= history.Start[at.partition]:
		return EventState{State: StateBeforeStart}
	case !isRemoved && !meetsAll(facts.filter, &e.Event):
		return EventState{State: StateFiltered}
	case !facts.isFinished:
		return EventState{State: StateNotReached}
	case isInSpans(history.Discarded, at):
		return EventState{State: StateHandledOrDiscarded, At: history.DiscardedAt}
	case mayHaveSkipped(history, &e.Event), mayPrecedeStart(facts.group, &e.Event):
		return EventState{State: StateHandledOrSkipped}
	case isRemoved && (len(facts.filter) > 0 || facts.group.Partitions[at.partition].Missed > 0):
		return EventState{State: StateHandledOrSkipped, Why: "retention has removed the event"}
	}
	return EventState{State: StateFinished}
}

func describePending(p *store.PendingEvent) EventState {
	s := EventState{State: StateWaiting, Attempts: p.Attempts, Consumer: p.Consumer, GivenUp: p.GivenUp, Until: p.Until}
	s.Error, _ = lease.SplitProgress(p.LastError)
	if p.Consumer != "" {
		s.State = StateInFlight
		s.Until = time.Time{}
	} else if p.Attempts > 0 {
		s.State = StateFailed
	}
	return s
}

func isInSpans(spans map[int]store.Span, at offset) bool {
	span := spans[at.partition]
	return span.First <= at.sequence && at.sequence <= span.Last
}

// mayPrecedeStart guesses from timestamps whether e lies before the start of a group that has not recorded its start
// offsets.
func mayPrecedeStart(info *GroupInfo, e *Event) bool {
	if info.History.IsComplete || info.Config.Start == Beginning || e.Timestamp.After(info.CreatedAt) {
		return false
	}
	start, isTime := info.Config.Start.parseTime()
	return !isTime || e.Timestamp.Before(start)
}

// explainWait explains why an unfinished event is not in flight, other than its own retry delay. If several reasons
// apply, it picks the one likely to last longest.
func explainWait(info *GroupInfo, limits []Limit, e *Event, s *EventState) string {
	var limit Limit
	for _, l := range limits {
		if (l.Key == "" || l.Key == e.Key) && (limit.Kind == "" || l.Kind != LimitRate) {
			limit = l
		}
	}
	subject := "its key"
	if limit.Key == "" {
		subject = "the group"
	}
	hold := slices.IndexFunc(info.Holds, func(h Hold) bool {
		return h.Kind == HoldEverything || h.Kind == HoldKey && h.Key == e.Key || h.Kind == HoldType && h.Type == e.Type
	})
	p := &info.Partitions[e.Partition]
	switch {
	case info.Paused != "":
		return "the group is paused: " + info.Paused
	case limit.Kind == LimitPause:
		return "its key is paused: " + limit.Reason
	case !info.HasConsumers && info.InFlight == 0:
		return "no consumer runs"
	case limit.Kind == LimitThrottle:
		return "a handler has throttled " + subject + " until " + limit.Until.Format("2006-01-02 15:04:05Z")
	case limit.Kind == LimitRate:
		return "the rate limit of " + subject + " is used up"
	case s.State == StateFailed:
		return ""
	case hold >= 0:
		return "a circuit breaker is open, because such events " + explainHold(&info.Holds[hold])
	case s.State == StateNotReached:
		return p.Blocked
	case !s.Until.IsZero():
		return "a consumer has given it back with a delay"
	}
	return explainTurn(info, p, e)
}

func explainTurn(info *GroupInfo, p *PartitionInfo, e *Event) string {
	behind := "it is behind an earlier event of its key"
	if info.Config.Ordering == OrderingPartition {
		behind = "it is behind an earlier event of its partition"
	}
	mayBeBehind := info.Config.Ordering == OrderingPartition || e.Key != "" && (info.Config.Ordering == OrderingKey || info.Config.MaxPerKey > 0)
	switch {
	case !mayBeBehind || !p.Estimated && p.WaitingForKey == 0:
		return "it needs a free consumer"
	case !p.Estimated && p.Ready == 0:
		return behind
	}
	return behind + ", or needs a free consumer"
}
