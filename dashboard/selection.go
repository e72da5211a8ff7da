package dashboard

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard/reasons"
)

// Between looking at dead letters and pressing a button, new ones can arrive. An action must concern only those that
// the person has meant. So the URL of a button carries a selection: single events, or a reason and a search, and the
// time up to which they count.

// selection says which failures of a group an action concerns. The URL carries it. A selection that names nothing is refused.
type selection struct {
	groupID
	// Events selects single events. If there are any, Reason and Until do not count.
	Events []place
	// Reason is the text of a reason, if HasReason is true. It is empty for events that have failed without a text.
	Reason    string
	HasReason bool
	Search    search // only for dead letters
	IsAll     bool   // the person has asked for all failures of the group
	// Until selects only events that failed before, so that dead letters that the person has not seen stay. Optional.
	Until time.Time
	// List is the query of the list to which the person returns. Optional.
	List string
}

func (id groupID) query() url.Values { return url.Values{"stream": {id.Stream}, "group": {id.Group}} }

func (s selection) query() url.Values {
	q := s.Search.query(s.Stream)
	q.Set("group", s.Group)
	for _, at := range s.Events {
		q.Add("event", at.String())
	}
	if s.HasReason {
		q.Set("reason", s.Reason)
	}
	if s.IsAll {
		q.Set("all", "yes")
	}
	if !s.Until.IsZero() {
		q.Set("until", s.Until.UTC().Format(time.RFC3339Nano))
	}
	if s.List != "" {
		q.Set("list", s.List)
	}
	return q
}

func parseSelection(q url.Values) (selection, error) {
	s := selection{
		groupID: groupID{q.Get("stream"), q.Get("group")}, Reason: q.Get("reason"), HasReason: q.Has("reason"), Search: parseSearch(q),
		IsAll: q.Get("all") == "yes", List: q.Get("list"),
	}
	var err error
	if q.Has("until") {
		s.Until, err = time.Parse(time.RFC3339Nano, q.Get("until"))
	}
	s.Events = make([]place, len(q["event"]))
	for i := 0; i < len(s.Events) && err == nil; i++ {
		s.Events[i], err = parsePlace(q["event"][i])
	}
	if err != nil {
		return selection{}, fmt.Errorf("%w: the link is malformed: %w", rheo.ErrInvalid, err)
	}
	return s, nil
}

// only returns the selection of one of its events. It remembers the others, for the page that offers the rest.
func (s selection) only(at place) selection {
	s.Events = []place{at}
	return s
}

func (s selection) isEmpty() bool {
	return len(s.Events) == 0 && !s.HasReason && !s.IsAll && s.Search.IsEmpty()
}

// choose returns the failures that an action concerns.
func (d *Dashboard) choose(ctx context.Context, a action, s *selection) ([]failure, error) {
	switch {
	case s.isEmpty():
		return nil, fmt.Errorf("%w: no event is selected; select at least one", rheo.ErrInvalid)
	case a.Name == giveUp && !s.Search.IsEmpty():
		return nil, fmt.Errorf("%w: only dead letters can be selected by a search", rheo.ErrInvalid)
	}
	failures, err := a.concerns(d, ctx, s)
	return s.filter(failures), err
}

// filter returns the selected ones of the failures that the search has found.
func (s selection) filter(failures []failure) []failure {
	return slices.DeleteFunc(slices.Clone(failures), func(f failure) bool {
		switch {
		case len(s.Events) > 0:
			return !slices.Contains(s.Events, f.place)
		case !s.Until.IsZero() && f.At.After(s.Until):
			return true
		case !s.HasReason:
			return false
		}
		_, ok := reasons.Match(f.Error, s.Reason)
		return !ok
	})
}

// flags returns the flags of the command line that select the same failures. Ok is false if there are no such flags.
func (s selection) flags() (flags []string, ok bool) {
	flags = s.Search.flags()
	if s.HasReason {
		flags = append(flags, "--reason", s.Reason)
	}
	return flags, len(s.Events) == 0 && !s.isEmpty() && (!s.HasReason || s.Reason != "" && s.Search.Error == "")
}

// returnPage returns the page from which the person has begun an action.
func (s selection) returnPage(a action) (name string, q url.Values) {
	list, _ := url.ParseQuery(s.List)
	switch {
	case a.Name == cancel:
		list.Set("stream", s.Stream)
		return "scheduled", list
	case a.Name != redrive && a.Name != discard:
		return "group", s.groupID.query()
	case len(list) > 0:
		return "letters", list
	}
	return "dead-letters", s.groupID.query()
}

// returnURL is like returnPage, for a link.
func (s selection) returnURL(a action) string {
	name, q := s.returnPage(a)
	return name + "?" + q.Encode()
}
