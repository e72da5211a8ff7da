package dashboard

import (
	"context"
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
	Hints   []hint
	Actions []offer
	Rows    []shownFailure
	Pager   pager
	List    string     // this page's URL query
	Event   *eventView // the selected event
}

type link struct{ Text, URL string }

func (v *view) loadLetters(ctx context.Context) (any, error) {
	s := selection{groupID: v.groupID(), Reason: v.Query.Get("reason"), HasReason: v.Query.Has("reason"), Search: parseSearch(v.Query)}
	page := &lettersPage{Title: "No dead letter matches", Form: letterForm{selection: s}}
	if !v.checkSearch(&s.Search) {
		page.Title = "Search dead letters"
		return page, nil
	}
	groups, err := v.searchLetters(ctx, &s.Search)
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
		page.Hints = v.explainNoLetters(ctx, page.Form.selection)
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
	dropInexactCommands(page.Actions, page.groupID, groups)
	return page, nil
}

func (v *view) searchLetters(ctx context.Context, s *search) ([]groupLetters, error) {
	return v.findLetters(ctx, func(ctx context.Context, g *rheo.GroupInfo) (foundLetters, error) {
		return v.deadLetters(ctx, groupID{g.Stream, g.Name}, s)
	})
}

// listLetters fills in the rows, the pager and the selected event. It shows the page that has the event named in the
// URL, or else the page with the URL's number. q is the URL query that selects letters.
func (v *view) listLetters(ctx context.Context, page *lettersPage, q url.Values, letters []failure) error {
	wanted := v.Query.Get("page")
	at, err := parsePosition(v.Query.Get("event"))
	isNamed := err == nil
	selected := slices.IndexFunc(letters, func(f failure) bool { return isNamed && f.position == at })
	if selected >= 0 {
		wanted = strconv.Itoa(selected/lettersOnPage + 1)
	}
	pageURL := func(number string) string {
		q.Set("page", number)
		return "letters?" + q.Encode()
	}
	page.Pager = newPager(len(letters), lettersOnPage, wanted, pageURL)
	here := pageURL(strconv.Itoa(page.Pager.number))
	page.List = q.Encode()
	if !isNamed {
		selected = page.Pager.from
	}
	for i := page.Pager.from; i < page.Pager.to; i++ {
		f := &letters[i]
		page.Rows = append(page.Rows, shownFailure{failure: f, URL: here + "&event=" + f.position.String() + "#event", IsSelected: i == selected})
	}
	if selected < 0 {
		page.Warning += "The event that you opened is not among these dead letters."
		return nil
	}
	f := &letters[selected]
	if page.Event, err = v.showEvent(ctx, f.Stream, f.position, f); err != nil {
		return err
	}
	page.Event.Actions = v.offerRepairs(selection{groupID: f.groupID, List: page.List}.only(f.position), []failure{*f})
	page.Form.Fields = listFields(page.Event.Event)
	return nil
}
