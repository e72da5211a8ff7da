package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/timing"
)

// The dead letters page answers "why are events failing?". It has one entry per reason instead of one per event,
// because thousands of dead letters usually have only two or three causes. letters.go lists them individually.

type deadLettersPage struct {
	Title, Text string
	Warning     string
	Form        letterForm
	Reasons     []reasonView
	MoreReasons int64
	Event       *eventView // the selected event
}

// letterForm is the search form for dead letters.
type letterForm struct {
	selection
	Fields []string // suggested field names
}

// groupLetters holds the search results for one group.
type groupLetters struct {
	groupID
	foundLetters
	total int64 // all of the group's dead letters, matching or not
}

// findLetters reads the dead letters of the group named in the URL, or else of all groups. If a group can't be read in
// time, its result has isCut set.
func (v *view) findLetters(ctx context.Context, read func(context.Context, *rheo.GroupInfo) (foundLetters, error)) ([]groupLetters, error) {
	if v.StoreError != nil {
		return nil, v.StoreError
	}
	only := v.groupID()
	var groups []rheo.GroupInfo
	for _, stream := range v.Progress.Streams {
		for _, g := range stream.Groups {
			if g.DeadLetters > 0 && (only.Stream == "" || only == groupID{g.Stream, g.Name}) {
				groups = append(groups, g)
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	all := make([]groupLetters, len(groups))
	errs := make([]error, len(groups))
	timing.ShareDeadline(ctx, len(groups), func(ctx context.Context, i int) {
		g := &groups[i]
		all[i] = groupLetters{groupID{g.Stream, g.Name}, foundLetters{isCut: true}, g.DeadLetters}
		if ctx.Err() != nil {
			return
		}
		found, err := read(ctx, g)
		switch {
		case err == nil:
			all[i].foundLetters = found
			all[i].total = max(g.DeadLetters, int64(len(found.failures)))
		case ctx.Err() == nil && !errors.Is(err, context.DeadlineExceeded):
			errs[i] = err
		}
	})
	return all, cmp.Or(errs...)
}

// warning returns a notice if only some of the group's dead letters were read, or else "".
func (g *groupLetters) warning() string {
	if g.isSample {
		return fmt.Sprintf("%s has %s. The counts below are for a sample of the latest %s, but actions also apply to older ones with the same reason. ",
			g.groupID, countOf(g.total, "dead letter"), formatNumber(len(g.failures)))
	}
	if !g.isCut {
		return ""
	}
	return fmt.Sprintf("%s has %s, and this page could not read them all. The counts and buttons apply to the %s that it found. ",
		g.groupID, countOf(g.total, "dead letter"), formatNumber(len(g.failures)))
}

func (v *view) loadDeadLetters(ctx context.Context) (any, error) {
	groups, err := v.findLetters(ctx, v.sampleLetters)
	if err != nil {
		return nil, err
	}
	page := &deadLettersPage{
		Title: "No dead letters", Text: "No group has given up on an event. If one does, the event will appear here with its error.",
	}
	page.Form.groupID = v.groupID()
	if page.Form.Group != "" {
		page.Text = page.Form.Group + " has not given up on an event. If it does, the event will appear here with its error."
	}
	var all []failure
	total := int64(0)
	for _, g := range groups {
		all = append(all, g.failures...)
		total += g.total
		page.Warning += g.warning()
	}
	if page.Warning != "" {
		page.Title = countOf(total, "dead letter")
		page.Text = ""
	}
	if len(all) == 0 {
		return page, nil
	}
	reasons := groupReasons(all)
	reasonCount := countOf(len(reasons), "reason")
	if int64(len(all)) < total {
		reasonCount = "at least " + reasonCount
	}
	page.Title = countOf(total, "dead letter") + ", " + reasonCount
	page.Text = "Events that a group has given up on. Fix the cause, try one, then redrive the rest."
	if v.User == "" {
		page.Text = "Events that a group has given up on. Fix the cause, then copy a command to deliver them again."
	}
	reasons, page.MoreReasons = limitReasons(reasons)
	page.Reasons = v.showDeadLetters(reasons)
	page.Event, err = v.selectFailure(ctx, page.Reasons, groupID{v.Query.Get("of-stream"), v.Query.Get("of-group")})
	if err != nil {
		page.Warning += unreadEvent
	} else {
		page.Form.Fields = listFields(page.Event.Event)
	}
	return page, nil
}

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

// offerRepairs returns the redrive and discard buttons for a selection. letters must be sorted newest first.
func (v *view) offerRepairs(s selection, letters []failure) []offer {
	s.Until = letters[0].At
	offers := []offer{v.offer(redrive, s, letters...), v.offer(discard, s, letters...)}
	if !letters[0].isRead() { // these letters are only a sample, so the label can't give a count
		for i, verb := range []string{"Redrive", "Discard"} {
			offers[i].Label = verb + " all…"
			offers[i].Why = verb + " all with this reason"
		}
	}
	g := v.Progress.findStream(s.Stream).findGroup(s.Group)
	if v.User == "" || len(letters) == 1 || g == nil {
		return offers
	}
	trial := letters[0].position
	if isOrdered(&g.Config) {
		if !letters[0].isRead() { // a sample may lack the earliest dead letter, so leave the trial to the confirmation
			return offers
		}
		trial = findEarliest(letters)
	}
	return append([]offer{offerTrial(g, s, trial)}, offers...)
}

// deadLetterURL returns the URL of the current page with f selected.
func (v *view) deadLetterURL(f *failure) string {
	q := url.Values{"event": {f.position.String()}, "of-stream": {f.Stream}, "of-group": {f.Group}}
	for _, name := range []string{"stream", "group"} {
		if value := v.Query.Get(name); value != "" {
			q.Set(name, value)
		}
	}
	return "dead-letters?" + q.Encode() + "#event"
}
