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
	AsksForKey  bool
	Back        string
	Dismiss     string // the text of the link back, if "Cancel" would mislead
	TryOne      string // the URL that redrives only the first event
	Order       *orderWarning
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
	if _, ok := keyActions[a.Name]; ok {
		return v.confirmKeyAction(a, s.groupID)
	}
	if a.Name == cancel {
		return v.confirmCancel(a, &s), nil
	}
	var chosen []failure
	if a.concerns == nil {
		chosen, err = v.retries(ctx, &s)
	} else {
		chosen, err = v.choose(ctx, a, &s)
	}
	if err != nil {
		return nil, err
	}
	if len(chosen) == 0 {
		return nil, fmt.Errorf("%w: these events have already been dealt with", rheo.ErrNotFound)
	}
	what := a.Verb + " " + countOf(len(chosen), a.Thing) + a.When
	page := &confirmPage{
		Title: what + "?", Text: fmt.Sprintf(a.Explain, s.Group), Button: what, URL: a.Name + "?" + s.query().Encode(), IsFinal: a.IsFinal,
		Command: v.actionCommand(a.Name, s, chosen), Back: s.returnURL(a),
	}
	if a.Name == redrive {
		page.Order = v.warnOfOrder(ctx, s.groupID)
	}
	if page.Order != nil {
		page.Button += " out of order"
	}
	if a.Name == redrive && len(chosen) > 1 && len(s.Events) == 0 {
		page.TryOne = redrive + "?" + s.only(chosen[0].place).query().Encode()
	}
	return page, nil
}
