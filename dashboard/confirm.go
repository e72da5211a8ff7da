package dashboard

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/rheo-go/rheo"
)

// confirmPage asks the user to confirm an action. With JavaScript, it appears as a dialog.
type confirmPage struct {
	Title, Text string
	Button, URL string
	Fields      url.Values // the form's hidden fields
	Command     string
	IsFinal     bool
	IsPause     bool // the page also asks for a reason and a duration
	AsksForKey  bool
	Typed       *typedKey // set if the form comes back with a mistake
	Back        string
	TryOne      string        // the URL that redrives only the first event
	Ordering    rheo.Ordering // set only for a redrive in an ordered group
	// OutOfOrderCommand replaces Command while the user allows any order.
	OutOfOrderCommand string
	Warning           string
}

func (v *view) loadConfirm(ctx context.Context) (any, error) {
	a, ok := actions[v.Query.Get("action")]
	s, err := parseSelection(v.Query)
	if err != nil || !ok || a.Name == replay {
		return nil, fmt.Errorf("%w: there is no such action", rheo.ErrInvalid)
	}
	g, err := v.group(s.groupID).Info(ctx)
	if err != nil {
		return nil, err
	}
	switch a.Name {
	case pause, resume:
		if s.IsQueue {
			return v.confirmQueuePause(ctx, a, &g, &s)
		}
		return v.confirmPause(a, &g), nil
	case pauseKey, resumeKey:
		return v.confirmKeyPause(ctx, a, &g)
	}
	found, err := v.choose(ctx, a, &g, &s)
	if err != nil {
		return nil, err
	}
	chosen := found.failures
	if len(chosen) == 0 && a.Name == giveUpKey {
		text := "Giving up applies only to events that the group has reached and that are not in flight." + v.describeLeft(ctx, s.groupID, s.Search.Key)
		return &confirmPage{Title: "No event of this key is waiting", Text: text, Back: s.returnURL(a)}, nil
	}
	if len(chosen) == 0 && a.Name != retryKey { // which also ends a throttle
		return nil, fmt.Errorf("%w: these events have already been dealt with, or are in flight; reload the page to see what is left", rheo.ErrNotFound)
	}
	if a.Name == redrive || a.Name == discard { // a dead letter that comes back after a redrive is another one
		s.Until = slices.MaxFunc(chosen, func(a, b failure) int { return a.At.Compare(b.At) }).At
	}
	what := a.Verb + " " + countOf(len(chosen), a.Thing) + a.When
	page := &confirmPage{
		Title: what + "?", Text: fmt.Sprintf(a.Explain, s.Group) + v.describePause(ctx, a, &g), Button: what, IsFinal: a.IsFinal,
		URL: a.Name + "?" + s.query().Encode(), Fields: newFields(&g, positionsOf(chosen)), Back: s.returnURL(a),
	}
	listed := s
	if found.isCut {
		page.Text += " There may be more than these, so count again afterwards."
		listed.Events = positionsOf(chosen) // flags would select the others too
	}
	page.Command = v.actionCommand(a.Name, listed, chosen)
	if _, ok := keyActions[a.Name]; ok {
		return page, v.explainKeyAction(ctx, page, a, &g, chosen)
	}
	if a.Name == redrive {
		page.Text += v.describePausedKeys(ctx, &g, asDeadLetters(chosen))
	}
	if a.Name == redrive && isOrdered(&g.Config) {
		page.Ordering = g.Config.Ordering
		page.Warning = v.describeStranded(ctx, s.groupID, chosen)
		page.OutOfOrderCommand = v.actionCommand(a.Name, listed, chosen, "--out-of-order")
	}
	if a.Name == discard {
		replayable, err := v.describeReplayable(ctx, s.Stream, chosen)
		if err != nil {
			return nil, err
		}
		page.Text += " " + replayable
	}
	if a.Name == redrive && len(chosen) > 1 && len(s.Events) == 0 {
		page.TryOne = formatTrialURL(s, findEarliest(chosen))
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
