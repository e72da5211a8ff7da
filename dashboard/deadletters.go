package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"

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

// listNamedGroups returns the group that the URL names, the groups of its stream if it names only that, or else all
// groups.
func (v *view) listNamedGroups(ctx context.Context) (groups []rheo.GroupInfo, err error) {
	id := v.groupID()
	if id.Group != "" {
		g, err := v.findGroup(ctx, id)
		if err != nil {
			return nil, err
		}
		return []rheo.GroupInfo{*g}, nil
	}
	if id.Stream != "" && v.Progress.findStream(id.Stream) == nil {
		return nil, fmt.Errorf("%w: there is no stream %.100q; the overview lists all streams", rheo.ErrNotFound, id.Stream)
	}
	for _, stream := range v.Progress.Streams {
		if id.Stream == "" || id.Stream == stream.Name {
			groups = append(groups, stream.Groups...)
		}
	}
	return groups, nil
}

// findLetters reads the dead letters of the groups that the URL names. If a group can't be read in time, its result has
// isCut set.
func (v *view) findLetters(ctx context.Context, read func(context.Context, *rheo.GroupInfo) (foundLetters, error)) ([]groupLetters, error) {
	if v.StoreError != nil {
		return nil, v.StoreError
	}
	groups, err := v.listNamedGroups(ctx)
	if err != nil {
		return nil, err
	}
	groups = slices.DeleteFunc(groups, func(g rheo.GroupInfo) bool { return g.DeadLetters == 0 })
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
	id := v.groupID()
	page := &deadLettersPage{Title: "No dead letters"}
	page.Form.groupID = id
	if id.Stream != "" {
		page.Title += " in " + cmp.Or(id.Group, id.Stream)
	}
	page.Text = "When " + cmp.Or(id.Group, "a group") + " gives up on an event, the event stays here until you redrive or discard it."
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
	for _, r := range page.Reasons {
		dropInexactCommands(r.Actions, r.groupID, groups)
	}
	page.Event, err = v.selectFailure(ctx, page.Reasons, cmp.Or(groupID{v.Query.Get("of-stream"), v.Query.Get("of-group")}, id))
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

// dropInexactCommands removes the offers' commands if not all dead letters of group id were read, because a command
// would also select the others.
func dropInexactCommands(offers []offer, id groupID, groups []groupLetters) {
	if !slices.ContainsFunc(groups, func(g groupLetters) bool { return g.groupID == id && g.isCut }) {
		return
	}
	for i := range offers {
		offers[i].Command = ""
	}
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
