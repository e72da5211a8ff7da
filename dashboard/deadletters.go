package dashboard

import (
	"context"
	"fmt"
	"net/url"
)

// deadLettersPage has the events that groups have given up on, by reason.
type deadLettersPage struct {
	Title, Text string
	Reasons     []reasonView
	MoreReasons int64
	Event       *eventView // the selected one
}

// loadDeadLetters returns the dead letters of the group that the URL names, or of all groups.
func (v *view) loadDeadLetters(ctx context.Context) (any, error) {
	if v.StoreError != nil {
		return nil, v.StoreError
	}
	only := v.groupID()
	var all []failure
	total := int64(0)
	for _, s := range v.Progress.Streams {
		for _, g := range s.Groups {
			id := groupID{g.Stream, g.Name}
			if g.DeadLetters == 0 || only.Stream != "" && only != id {
				continue
			}
			letters, err := v.deadLetters(ctx, id)
			if err != nil {
				return nil, err
			}
			all = append(all, letters...)
			total += max(g.DeadLetters, int64(len(letters)))
		}
	}
	page := &deadLettersPage{
		Title: "No dead letters", Text: "No group has given up on an event. If one does, you find the event here, with its error.",
	}
	if only.Group != "" {
		page.Text = only.Group + " has not given up on an event. If it does, you find the event here, with its error."
	}
	if len(all) == 0 {
		return page, nil
	}
	reasons := groupReasons(all)
	page.Title = fmt.Sprintf("%s, %s", countOf(total, "dead letter"), countOf(len(reasons), "reason"))
	page.Text = "Events that a group has given up on. Fix the cause, try one, then redrive the rest."
	if v.User == "" {
		page.Text = "Events that a group has given up on. Fix the cause, then copy a command to deliver them again."
	}
	reasons, page.MoreReasons = limitReasons(reasons)
	page.Reasons = v.showDeadLetters(reasons)
	var err error
	page.Event, err = v.selectFailure(ctx, page.Reasons, groupID{v.Query.Get("of-stream"), v.Query.Get("of-group")})
	return page, err
}

// showDeadLetters returns why events have become dead letters.
func (v *view) showDeadLetters(reasons []*reason) []reasonView {
	views := make([]reasonView, len(reasons))
	for i, r := range reasons {
		views[i] = newReasonView(r, v.deadLetterURL)
		views[i].Bars = countFailures(r.Failures)
		if len(r.Failures) == 1 {
			continue
		}
		all := selection{groupID: r.groupID, Reason: r.Text, Until: r.Last()}
		if v.User != "" {
			one := all
			one.Event = placeOf(&r.Failures[0].Event)
			views[i].Actions = append(views[i].Actions, offer{
				Label: "Try one first", URL: redrive + "?" + one.query().Encode(), IsPost: true, IsMain: true, CanClick: true,
			})
		}
		views[i].Actions = append(views[i].Actions, v.offer(redrive, all, r.Failures...), v.offer(discard, all, r.Failures...))
	}
	return views
}

// deadLetterURL returns this page with a dead letter in detail.
func (v *view) deadLetterURL(f *failure) string {
	q := url.Values{"event": {placeOf(&f.Event).String()}, "of-stream": {f.Stream}, "of-group": {f.Group}}
	for _, name := range []string{"stream", "group"} {
		if value := v.Query.Get(name); value != "" {
			q.Set(name, value)
		}
	}
	return "dead-letters?" + q.Encode() + "#event"
}
