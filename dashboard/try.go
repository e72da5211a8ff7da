package dashboard

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// Before redriving a thousand dead letters, users want to know whether their fix works. This page lets them redrive
// one, watch the outcome, and then redrive the rest.

type tryPage struct {
	Title, Text, Error string
	State              string // one of the state constants below
	Rest               *offer
	Fields             url.Values // of the form for the rest
	Back               string
}

// redrivenField is the URL parameter that says when the event was redriven.
const redrivenField = "redriven"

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
	g, err := v.findGroup(ctx, s.groupID)
	if err != nil {
		return nil, err
	}
	redriven, _ := time.Parse(time.RFC3339Nano, v.Query.Get(redrivenField))
	if state.State == rheo.StateHandledOrDiscarded && state.At.Before(redriven) { // the last discard was of other events
		state.State = rheo.StateFinished
	}
	page := &tryPage{State: stateDone, Error: state.Error, Back: s.returnURL(actions[redrive])}
	which := "event " + formatNumber(s.Events[0].Sequence)
	switch state.State {
	case rheo.StateFinished:
		page.Title = "It worked"
		page.Text = s.Group + " has handled " + which + "."
		if state.Job == string(jobs.Cancelled) {
			page.Title = "The job was cancelled"
			page.Text = s.Group + " has finished " + which + " without a success."
		}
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
		page.Title, page.Text = describeWait(g, &state, which)
	default:
		page.Title = "It is no longer a dead letter"
		page.Text = fmt.Sprintf("In %s, %s is %s.", s.Group, which, state)
	}
	return page, v.offerRest(ctx, page, g, s)
}

func describeWait(g *rheo.GroupInfo, state *rheo.EventState, which string) (title, text string) {
	switch {
	case g.Paused != "":
		return "The group is paused", g.Name + " gets " + which + " when the pause ends."
	case state.Why != "" && g.HasConsumers:
		return "The event is waiting", fmt.Sprintf("In %s, %s is %s.", g.Name, which, state)
	}
	return "Waiting for a consumer", "No consumer of " + g.Name + " has fetched " + which + " yet."
}

const (
	stateDone   = "done"
	stateFlight = "flight"
	stateRetry  = "retry"
	stateDead   = "dead"
	stateNew    = "new"
)

// offerRest adds a button that redrives the rest of the selection.
func (v *view) offerRest(ctx context.Context, page *tryPage, g *rheo.GroupInfo, s selection) error {
	s.Events = nil
	if s.isEmpty() {
		return nil
	}
	letters, err := v.choose(ctx, actions[redrive], g, &s)
	if rest := len(letters.failures); rest > 0 {
		page.Fields = newSteadyFields(g, &s, positionsOf(letters.failures))
		page.Rest = &offer{
			Label: "Redrive the other " + formatNumber(rest), URL: redrive + "?" + s.query().Encode(), IsPost: true, IsMain: page.State == stateDone,
		}
		if v.Query.Get(outOfOrderField) == "yes" {
			page.Fields.Set(outOfOrderField, "yes")
			page.Rest.Label += " out of order"
		}
	}
	return err
}
