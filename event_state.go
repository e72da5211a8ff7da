package rheo

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo/internal/wording"
)

// This file defines the states that a trace shows. trace_state.go decides which state an event is in.

// EventState describes the status of an event in one group.
type EventState struct {
	Group string `json:"group"`
	State State  `json:"state"`
	// Why is a human-readable explanation of why the event is waiting or has not been reached, if the reason is known.
	Why string `json:"why,omitempty"`
	// Attempts is the number of failed attempts, and Error is the most recent error. Both are cleared when the
	// event succeeds.
	Attempts int    `json:"attempts,omitempty"`
	Error    string `json:"error,omitempty"`
	// Consumer is the process that has the event in flight. GivenUp is true after [Group.GiveUpInFlight].
	Consumer string `json:"consumer,omitempty"`
	GivenUp  bool   `json:"given_up,omitempty"`
	// Until is the time of the next attempt. It is zero if the event has no delay. For [StateScheduled], it is when
	// the event is due.
	Until time.Time `json:"until,omitzero"`
	// At is when the event became a dead letter. For [StateHandledOrDiscarded], it is the time of the group's last
	// discard.
	At time.Time `json:"at,omitzero"`
}

// State is the stage that an event has reached in a group.
type State string

const (
	// StateScheduled means that the event is scheduled and has not been appended yet. Only [Group.StateOf] returns it.
	StateScheduled State = "scheduled"
	// StateNotReached means that the group has not read as far as the event yet.
	StateNotReached State = "not_reached"
	// StateInFlight means that a consumer holds a lease on the event.
	StateInFlight State = "in_flight"
	// StateWaiting means that the event has not failed, but is waiting for its key, a rate limit, a delay or a
	// consumer.
	StateWaiting State = "waiting"
	// StateFailed means that the event failed and will be retried.
	StateFailed State = "failed"
	// StateDeadLetter means that the group has given up on the event.
	StateDeadLetter State = "dead_letter"
	// StateFiltered means that the group's current filter excludes the event. An earlier filter may have selected it.
	StateFiltered State = "filtered"
	// StateBeforeStart means that the event precedes the group's start position.
	StateBeforeStart State = "before_start"
	// StateErased means that the event was erased. The group may have handled it before.
	StateErased State = "erased"
	// StateHandledOrDiscarded means that the event was either handled or discarded. Rheo cannot tell which, because
	// the event lies between the first and last discarded dead letters in its partition.
	StateHandledOrDiscarded State = "handled_or_discarded"
	// StateHandledOrSkipped means that the group either handled the event, or skipped it because of a seek, an
	// earlier filter or its start position.
	StateHandledOrSkipped State = "handled_or_skipped"
	// StateFinished means that a handler has finished the event.
	StateFinished State = "finished"
)

// String returns a human-readable description of the state, without the group's name.
func (s EventState) String() string {
	text := s.describeState()
	if s.Why != "" {
		text += "; " + s.Why
	}
	if s.Error != "" {
		text += "; error: " + wording.Headline(s.Error)
	}
	return text
}

func (s EventState) describeState() string {
	const layout = "2006-01-02 15:04:05Z"
	failed := fmt.Sprintf("failed %d times", s.Attempts)
	if s.Attempts == 1 {
		failed = "failed once"
	}
	next := ""
	if wait := time.Until(s.Until).Round(time.Second); wait > 0 {
		next = ", next attempt in " + wait.String()
	}
	switch s.State {
	case StateScheduled:
		return "scheduled for " + s.Until.UTC().Format(layout)
	case StateNotReached:
		return "not reached"
	case StateInFlight:
		if s.GivenUp {
			return "given up, still in flight at " + s.Consumer
		}
		if s.Attempts > 0 {
			return "in flight at " + s.Consumer + ", " + failed
		}
		return "in flight at " + s.Consumer
	case StateWaiting:
		return "waiting" + next
	case StateFailed:
		return failed + next
	case StateDeadLetter:
		return "dead letter since " + s.At.UTC().Format(layout)
	case StateFiltered:
		return "excluded by its filter"
	case StateBeforeStart:
		return "before the group's start"
	case StateHandledOrDiscarded:
		return "handled or discarded; the last discard was at " + s.At.UTC().Format(layout)
	case StateHandledOrSkipped:
		return "handled or skipped by a seek, an earlier filter or its start"
	}
	return string(s.State)
}
