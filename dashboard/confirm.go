package dashboard

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo"
)

// confirmPage asks whether to carry out an action. With JavaScript it is a dialog.
type confirmPage struct {
	Title, Text string
	Button, URL string
	Command     string
	IsFinal     bool
	IsPause     bool // the page asks why, and for how long
	Back        string
	TryOne      string // the URL that redrives only the first event
}

// loadConfirm returns the question before an action.
func (v *view) loadConfirm(ctx context.Context) (any, error) {
	a, ok := actions[v.Query.Get("action")]
	s, err := parseSelection(v.Query)
	if err != nil || !ok || a.Name == replay {
		return nil, fmt.Errorf("%w: there is no such action", rheo.ErrInvalid)
	}
	if a.Name == pause || a.Name == resume {
		return v.confirmPause(ctx, a, s.groupID)
	}
	concerns := a.concerns
	if concerns == nil {
		concerns = (*Dashboard).retries
	}
	chosen, err := concerns(v.Dashboard, ctx, s.groupID)
	if err != nil {
		return nil, err
	}
	if a.concerns != nil {
		chosen = s.choose(chosen)
	}
	if len(chosen) == 0 {
		return nil, fmt.Errorf("%w: somebody or something has dealt with these events already", rheo.ErrNotFound)
	}
	what := a.Verb + " " + countOf(len(chosen), a.Thing) + a.When
	page := &confirmPage{
		Title: what + "?", Text: fmt.Sprintf(a.Explain, s.Group), Button: what, URL: a.Name + "?" + s.query().Encode(), IsFinal: a.IsFinal,
		Command: v.actionCommand(a.Name, s, chosen), Back: v.backFrom(a, s.groupID),
	}
	if a.Name == redrive && len(chosen) > 1 {
		one := s
		one.Event = placeOf(&chosen[0].Event)
		page.TryOne = redrive + "?" + one.query().Encode()
	}
	return page, nil
}

// backFrom returns the page that shows what the action concerns.
func (v *view) backFrom(a action, id groupID) string {
	if a.Name == redrive || a.Name == discard {
		return "dead-letters?" + id.query().Encode()
	}
	return "group?" + id.query().Encode()
}
