package dashboard

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"

	"github.com/rheo-go/rheo"
)

// The dead letters page shows only a few events per reason. This page lists every match of a search, so that users can
// pick individual events.

const lettersOnPage = 50

// lettersPage lists one group's matching dead letters. It is not updated live, so that rows don't move while the user
// is selecting them.
type lettersPage struct {
	groupID
	Title   string
	Warning string
	Form    letterForm
	Others  []link // other groups with matches
	Actions []offer
	Rows    []shownFailure
	Pager   pager
	List    string     // this page's URL query
	Event   *eventView // the selected event
}

type link struct{ Text, URL string }

type pager struct {
	Text                        string
	First, Previous, Next, Last string // URLs; empty if there is no such page
}

func (v *view) loadLetters(ctx context.Context) (any, error) {
	s := selection{groupID: v.groupID(), Reason: v.Query.Get("reason"), HasReason: v.Query.Has("reason"), Search: parseSearch(v.Query)}
	page := &lettersPage{Title: "No dead letter matches", Form: letterForm{selection: s}}
	groups, err := v.findLetters(ctx, func(ctx context.Context, g *rheo.GroupInfo) (foundLetters, error) {
		return v.deadLetters(ctx, groupID{g.Stream, g.Name}, &s.Search)
	})
	if err != nil {
		return nil, err
	}
	var letters []failure
	for _, g := range groups {
		s.groupID = g.groupID
		page.Warning += g.warning()
		found := s.filter(g.failures)
		switch {
		case len(found) == 0:
		case letters == nil:
			letters = found
			page.groupID = g.groupID
			page.Title = countOf(g.total, "dead letter")
			if int64(len(found)) < g.total {
				page.Title = formatNumber(len(found)) + " of " + page.Title
			}
		default:
			page.Others = append(page.Others, link{formatNumber(len(found)) + " in " + g.String(), "letters?" + s.query().Encode()})
		}
	}
	if letters == nil {
		return page, nil
	}
	sortLastFirst(letters)
	s.groupID = page.groupID
	if err := v.listLetters(ctx, page, s.query(), letters); err != nil {
		return nil, err
	}
	s.List = page.List
	s.IsAll = s.isEmpty()
	s.Search = s.Search.withFixedTimes()
	page.Actions = v.offerRepairs(s, letters)
	return page, nil
}

// listLetters fills in the rows, pager and selected event for the page number in the URL. q is the URL query that
// selects letters.
func (v *view) listLetters(ctx context.Context, page *lettersPage, q url.Values, letters []failure) (err error) {
	last := (len(letters)-1)/lettersOnPage + 1
	number, _ := strconv.Atoi(v.Query.Get("page"))
	number = min(max(number, 1), last)
	from := (number - 1) * lettersOnPage
	to := min(number*lettersOnPage, len(letters))
	pageURL := func(n int) string {
		q.Set("page", strconv.Itoa(n))
		return "letters?" + q.Encode()
	}
	page.Pager.Text = fmt.Sprintf("%s to %s of %s", formatNumber(from+1), formatNumber(to), formatNumber(len(letters)))
	if number > 1 {
		page.Pager.First = pageURL(1)
		page.Pager.Previous = pageURL(number - 1)
	}
	if number < last {
		page.Pager.Next = pageURL(number + 1)
		page.Pager.Last = pageURL(last)
	}
	here := pageURL(number)
	page.List = q.Encode()
	at, _ := parsePosition(v.Query.Get("event"))
	selected := max(0, slices.IndexFunc(letters[from:to], func(f failure) bool { return f.position == at }))
	for i := range to - from {
		f := &letters[from+i]
		page.Rows = append(page.Rows, shownFailure{failure: f, URL: here + "&event=" + f.position.String() + "#event", IsSelected: i == selected})
	}
	f := page.Rows[selected].failure
	if page.Event, err = v.showEvent(ctx, f.Stream, f.position, f); err != nil {
		return err
	}
	page.Event.Actions = v.offerRepairs(selection{groupID: f.groupID, List: page.List}.only(f.position), []failure{*f})
	page.Form.Fields = listFields(page.Event.Event)
	return nil
}
