package dashboard

import (
	"context"
	"fmt"
	"net/url"
)

// The page of dead letters answers "why do events fail?". It shows one entry for each reason, and not one for each
// event, because thousands of dead letters usually have two or three causes. letters.go has the page that lists them
// one by one.

// deadLettersPage has the events that groups have given up on, by reason.
type deadLettersPage struct {
	Title, Text string
	Warning     string
	Form        letterForm
	Reasons     []reasonView
	MoreReasons int64
	Event       *eventView // the selected one
}

// letterForm searches dead letters.
type letterForm struct {
	selection
	Fields []string // that it suggests
}

// groupLetters has the dead letters of one group that a search has found.
type groupLetters struct {
	groupID
	foundLetters
	total int64 // of the group, whether they match or not
}

// findLetters searches the dead letters of the group that the URL names, or of all groups. It leaves out groups that have none.
func (v *view) findLetters(ctx context.Context, s *search) ([]groupLetters, error) {
	if v.StoreError != nil {
		return nil, v.StoreError
	}
	only := v.groupID()
	var all []groupLetters
	for _, stream := range v.Progress.Streams {
		for _, g := range stream.Groups {
			id := groupID{g.Stream, g.Name}
			if g.DeadLetters == 0 || only.Stream != "" && only != id {
				continue
			}
			found, err := v.deadLetters(ctx, id, s)
			if err != nil {
				return nil, err
			}
			all = append(all, groupLetters{id, found, max(g.DeadLetters, int64(len(found.failures)))})
		}
	}
	return all, nil
}

// warning says that a group may have more dead letters than the page knows.
func (g *groupLetters) warning() string {
	if !g.isCut {
		return ""
	}
	return fmt.Sprintf("%s has %s, and this page could not read them all. The numbers and buttons concern the %s that it has found. ",
		g.groupID, countOf(g.total, "dead letter"), formatNumber(len(g.failures)))
}

// loadDeadLetters returns the dead letters of the group that the URL names, or of all groups.
func (v *view) loadDeadLetters(ctx context.Context) (any, error) {
	groups, err := v.findLetters(ctx, &search{})
	if err != nil {
		return nil, err
	}
	page := &deadLettersPage{
		Title: "No dead letters", Text: "No group has given up on an event. If one does, you find the event here, with its error.",
	}
	page.Form.groupID = v.groupID()
	if page.Form.Group != "" {
		page.Text = page.Form.Group + " has not given up on an event. If it does, you find the event here, with its error."
	}
	var all []failure
	total := int64(0)
	for _, g := range groups {
		all = append(all, g.failures...)
		total += g.total
		page.Warning += g.warning()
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
	page.Event, err = v.selectFailure(ctx, page.Reasons, groupID{v.Query.Get("of-stream"), v.Query.Get("of-group")})
	if err != nil {
		return nil, err
	}
	page.Form.Fields = listFields(page.Event.Event)
	return page, nil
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
		all := selection{groupID: r.groupID, Reason: r.Text, HasReason: true}
		views[i].ListURL = "letters?" + all.query().Encode()
		views[i].Actions = v.offerRepairs(all, r.Failures)
	}
	return views
}

// offerRepairs returns the buttons for the dead letters of a selection. The last ones come first.
func (v *view) offerRepairs(s selection, letters []failure) []offer {
	s.Until = letters[0].At
	offers := []offer{v.offer(redrive, s, letters...), v.offer(discard, s, letters...)}
	if v.User == "" || len(letters) == 1 {
		return offers
	}
	return append([]offer{{
		Label: "Try one first", URL: redrive + "?" + s.only(letters[0].place).query().Encode(), IsPost: true, IsMain: true, CanClick: true,
	}}, offers...)
}

// deadLetterURL returns this page with a dead letter in detail.
func (v *view) deadLetterURL(f *failure) string {
	q := url.Values{"event": {f.place.String()}, "of-stream": {f.Stream}, "of-group": {f.Group}}
	for _, name := range []string{"stream", "group"} {
		if value := v.Query.Get(name); value != "" {
			q.Set(name, value)
		}
	}
	return "dead-letters?" + q.Encode() + "#event"
}
