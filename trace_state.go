package rheo

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// A group keeps no record of a healthy event. This file concludes what it has done with one from what it does keep: its
// progress, its pending events, its dead letters, its filter, and the few numbers of its store.History.
//
// The functions here only compute. trace_read.go reads their facts, so a rule that needs a new fact also changes that
// file. A new State needs a text in event_state.go.
//
// waitObstacle in wait_waiter.go explains the same waits to a caller of Wait. A new reason belongs in both.

// eventFacts is all that a group has stored about one event.
type eventFacts struct {
	group  *GroupInfo
	filter []store.Predicate // of the group
	limits []Limit           // of the whole group, and of the event's key and perhaps others

	isPassed   bool                // the group is done with the event, with or without a handler
	pending    *store.PendingEvent // nil unless the event is in flight or waits
	deadLetter *DeadLetter         // nil unless it is one
}

// concludeState returns the state of an event, with the reason if it waits.
func concludeState(e *TracedEvent, facts *eventFacts) EventState {
	state := chooseState(e, facts)
	state.Group = facts.group.Name
	if state.State == StateNotReached || state.State == StateWaiting || state.State == StateFailed {
		state.Why = explainWait(facts.group, facts.limits, &e.Event, &state)
	}
	return state
}

// chooseState takes the first case that applies: what the group has stored of the event comes before what it implies.
func chooseState(e *TracedEvent, facts *eventFacts) EventState {
	at := place{e.Partition, e.Sequence}
	history := &facts.group.History
	isRemoved := e.Payload == nil // by retention, unless IsErased; so that case comes first
	switch {
	case e.IsErased:
		return EventState{State: StateErased}
	case facts.deadLetter != nil:
		letter := facts.deadLetter
		return EventState{State: StateDeadLetter, Attempts: letter.Attempts, Error: letter.Reason, At: letter.FailedAt}
	case facts.pending != nil:
		return describePending(facts.pending)
	case facts.isPassed && at.partition < len(history.Start) && at.sequence <= history.Start[at.partition]:
		return EventState{State: StateBeforeStart}
	case !isRemoved && !meetsAll(facts.filter, &e.Event):
		return EventState{State: StateFiltered}
	case !facts.isPassed:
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

func isInSpans(spans map[int]store.Span, at place) bool {
	span := spans[at.partition]
	return span.First <= at.sequence && at.sequence <= span.Last
}

// mayPrecedeStart is for a group that has not stored its start. It judges by times.
func mayPrecedeStart(info *GroupInfo, e *Event) bool {
	if info.History.IsComplete || info.Config.Start == Beginning || e.Timestamp.After(info.CreatedAt) {
		return false
	}
	start, isTime := info.Config.Start.parseTime()
	return !isTime || e.Timestamp.Before(start)
}

// explainWait returns why an unfinished event is not in flight, apart from its own delay. Of several reasons, it names the one that lasts.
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
