package dashboard

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo"
)

// Before redriving a thousand dead letters, users want to know whether their fix works. This page lets them redrive
// one, watch the outcome, and then redrive the rest.

type tryPage struct {
	Title, Text, Error string
	State              string // one of the state constants below
	Rest               *offer
	Back               string
}

func (v *view) loadTry(ctx context.Context) (any, error) {
	s, err := parseSelection(v.Query)
	if err != nil {
		return nil, err
	}
	if len(s.Events) != 1 {
		return nil, fmt.Errorf("%w: the link must name one event", rheo.ErrInvalid)
	}
	state, err := v.findState(ctx, s.groupID, s.Events[0])
	if err != nil {
		return nil, err
	}
	page := &tryPage{State: stateDone, Error: state.Error, Back: s.returnURL(actions[redrive])}
	which := "event " + formatNumber(s.Events[0].Sequence)
	switch state.State {
	case rheo.StateFinished:
		page.Title = "It worked"
		page.Text = s.Group + " has handled " + which + "."
	case rheo.StateInFlight:
		page.State = stateFlight
		page.Title = s.Group + " is handling the event"
		page.Text = "This page shows the result as soon as it is known."
	case rheo.StateFailed:
		page.State = stateRetry
		page.Title = "The event failed again"
		page.Text = fmt.Sprintf("%s tries %s again %s.", s.Group, which, formatWait(state.Until))
	case rheo.StateDeadLetter:
		page.State = stateDead
		page.Title = "The event failed again"
		page.Text = s.Group + " has given up on " + which + " once more."
	case rheo.StateWaiting, rheo.StateNotReached:
		page.State = stateNew
		page.Title = "Waiting for a consumer"
		page.Text = "No consumer of " + s.Group + " has fetched " + which + " yet."
	default:
		page.Title = "It is no longer a dead letter"
		page.Text = fmt.Sprintf("In %s, %s is %s.", s.Group, which, state)
	}
	return page, v.offerRest(ctx, page, s)
}

const (
	stateDone   = "done"
	stateFlight = "flight"
	stateRetry  = "retry"
	stateDead   = "dead"
	stateNew    = "new"
)

// offerRest adds a button that redrives the rest of the selection.
func (v *view) offerRest(ctx context.Context, page *tryPage, s selection) error {
	s.Events = nil
	if s.isEmpty() {
		return nil
	}
	letters, err := v.choose(ctx, actions[redrive], &s)
	if rest := len(letters); rest > 0 {
		page.Rest = &offer{
			Label: "Redrive the other " + formatNumber(rest), URL: redrive + "?" + s.query().Encode(), IsPost: true, IsMain: page.State == stateDone,
		}
	}
	return err
}
