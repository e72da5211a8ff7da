package dashboard

import (
	"context"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
)

// No call of a store says what a group has done with one event. This file concludes it from what a store does say: how
// far the group is, which events are pending, and which are dead letters.

// eventState is what has become of an event in a group.
type eventState struct {
	groupID
	Name      string
	Attempts  int       // that have failed
	Error     string    // of the last attempt
	Consumer  string    // who has the event
	Until     time.Time // of a retry: the time of the next attempt
	IsGivenUp bool      // of an event in flight
}

// Text describes the state.
func (s *eventState) Text() string {
	switch s.Name {
	case stateFlight:
		if s.IsGivenUp {
			return "given up, still in flight at " + formatLine(s.Consumer)
		}
		return "in flight at " + formatLine(s.Consumer)
	case stateRetry:
		return fmt.Sprintf("failed %s, next attempt %s", countTimes(s.Attempts), formatWait(s.Until))
	case stateDead:
		return "dead letter"
	case stateNew:
		return "not yet delivered"
	}
	return "done"
}

// The names of the states.
const (
	stateDone   = "done"
	stateFlight = "flight"
	stateRetry  = "retry"
	stateDead   = "dead"
	stateNew    = "new"
)

// findState returns what has become of an event in a group.
func (d *Dashboard) findState(ctx context.Context, g *rheo.GroupInfo, at place) (eventState, error) {
	id := groupID{g.Stream, g.Name}
	if at.Partition < 0 || at.Partition >= len(g.Partitions) {
		return eventState{}, fmt.Errorf("%w: the stream has no partition %d", rheo.ErrNotFound, at.Partition)
	}
	p := &g.Partitions[at.Partition]
	if at.Sequence > p.Last-countWaitingIn(p) {
		return eventState{groupID: id, Name: stateNew}, nil
	}
	key := fmt.Sprintf("state %s %s\n%s", at, id.Stream, id.Group)
	return share(ctx, d, key, func(ctx context.Context, _ eventState) (eventState, error) {
		if at.Sequence > p.Frontier {
			pending, err := findPending(d.group(id).Pending(ctx), at)
			if err != nil || pending != nil {
				return describePending(id, pending), err
			}
		}
		state := eventState{groupID: id, Name: stateDone}
		if g.DeadLetters == 0 && at.Sequence <= p.Frontier { // a later event may have become a dead letter since g was read
			return state, nil
		}
		for letter, err := range d.group(id).DeadLetters(ctx, at.filter("=")) {
			return eventState{groupID: id, Name: stateDead, Attempts: letter.Attempts, Error: letter.Reason}, err
		}
		return state, nil
	})
}

func describePending(id groupID, e *rheo.PendingEvent) eventState {
	switch {
	case e == nil:
		return eventState{}
	case e.Consumer != "":
		return eventState{groupID: id, Name: stateFlight, Attempts: e.Attempts, Consumer: e.Consumer, IsGivenUp: e.GivenUp}
	case isRetry(e):
		return eventState{groupID: id, Name: stateRetry, Attempts: e.Attempts, Error: e.LastError, Until: e.Until}
	}
	return eventState{groupID: id, Name: stateNew}
}
