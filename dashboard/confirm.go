package dashboard

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo"
)

// confirmPage asks the user to confirm an action. With JavaScript, it appears as a dialog.
type confirmPage struct {
	Title, Text string
	Button, URL string
	Command     string
	IsFinal     bool
	IsPause     bool // the page also asks for a reason and a duration
	AsksForKey  bool
	Back        string
	Dismiss     string        // the back link's label, where "Cancel" would be ambiguous
	TryOne      string        // the URL that redrives only the first event
	Ordering    rheo.Ordering // set only for a redrive in an ordered group
}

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
		return v.confirmCancel(ctx, a, &s), nil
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
		page.Ordering = v.findOrdering(ctx, s.groupID)
	}
	if a.Name == discard {
		replayable, err := v.describeReplayable(ctx, s.Stream, chosen)
		if err != nil {
			return nil, err
		}
		page.Text += " " + replayable
	}
	if a.Name == redrive && len(chosen) > 1 && len(s.Events) == 0 {
		page.TryOne = redrive + "?" + s.only(findEarliest(chosen)).query().Encode()
	}
	return page, nil
}

// describeReplayable says whether a replay can undo a discard, which it cannot once the events have left the log.
func (v *view) describeReplayable(ctx context.Context, stream string, letters []failure) (string, error) {
	info, err := v.client.Stream(stream).Info(ctx)
	if err != nil {
		return "", err
	}
	removed := 0
	for i := range letters {
		at := letters[i].position
		if at.Partition < len(info.First) && at.Sequence < info.First[at.Partition] {
			removed++
		}
	}
	if removed > 0 {
		return "Retention has removed " + formatNumber(removed) + " of these events from the stream, so you cannot replay them later.", nil
	}
	return "To deliver the events after all, replay them before retention removes them.", nil
}
