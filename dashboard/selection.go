package dashboard

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
)

// New dead letters can arrive between viewing a page and pressing a button, and an action must apply only to the ones
// that the user meant. Each button's URL therefore carries a selection: either individual events, or a reason and a
// search with a cutoff time.

// A selection says which of a group's failures an action applies to. An empty selection is rejected.
type selection struct {
	groupID
	// Events selects individual events, and takes precedence over Reason.
	Events []position
	// Reason only applies if HasReason is true, because an event can fail with an empty error message.
	Reason    string
	HasReason bool
	Search    search // only for dead letters
	IsAll     bool   // the user has explicitly selected all of the group's failures
	// IsQueue extends a pause or its end to all priorities of the group's queue.
	IsQueue bool
	// Until excludes later failures, which the user has not seen. Optional.
	Until time.Time
	// List is the URL query of the list to return to afterwards. Optional.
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
	if s.IsQueue {
		q.Set("queue", "yes")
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
		IsAll: q.Get("all") == "yes", IsQueue: q.Get("queue") == "yes", List: q.Get("list"),
	}
	var err error
	if q.Has("until") {
		s.Until, err = time.Parse(time.RFC3339Nano, q.Get("until"))
	}
	s.Events = make([]position, len(q["event"]))
	for i := 0; i < len(s.Events) && err == nil; i++ {
		s.Events[i], err = parsePosition(q["event"][i])
	}
	if err != nil {
		return selection{}, fmt.Errorf("%w: the link is malformed: %w", rheo.ErrInvalid, err)
	}
	return s, nil
}

// only narrows the selection to one event. It keeps the other criteria, so that the next page can offer the rest.
func (s selection) only(at position) selection {
	s.Events = []position{at}
	return s
}

func (s selection) isEmpty() bool {
	return len(s.Events) == 0 && !s.HasReason && !s.IsAll && s.Search.IsEmpty()
}

// choose returns the events that the action would apply to now.
func (d *Dashboard) choose(ctx context.Context, a action, g *rheo.GroupInfo, s *selection) (foundLetters, error) {
	switch {
	case s.isEmpty() && a.Name != retryNow:
		return foundLetters{}, fmt.Errorf("%w: no event is selected; select at least one", rheo.ErrInvalid)
	case (a.Name == retryKey || a.Name == giveUpKey) && s.Search.Key == "":
		return foundLetters{}, fmt.Errorf("%w: no key is selected", rheo.ErrInvalid)
	case a.Name == giveUp && !s.Search.IsEmpty():
		return foundLetters{}, fmt.Errorf("%w: only dead letters can be selected by a search", rheo.ErrInvalid)
	}
	found, err := a.concerns(d, ctx, g, s)
	found.failures = s.filter(found.failures)
	return found, err
}

// filter applies Events, Until and Reason to failures that already match Search.
func (s selection) filter(failures []failure) []failure {
	return slices.DeleteFunc(slices.Clone(failures), func(f failure) bool {
		switch {
		case !s.Until.IsZero() && f.At.After(s.Until):
			return true
		case len(s.Events) > 0:
			return !slices.Contains(s.Events, f.position)
		case !s.HasReason:
			return false
		}
		_, ok := reasons.Match(f.Error, s.Reason)
		return !ok
	})
}

func (s selection) returnPage(a action) (name string, q url.Values) {
	list, _ := url.ParseQuery(s.List)
	switch {
	case s.IsQueue:
		return "queue", url.Values{"name": {s.Stream}, "group": {s.Group}}
	case a.Name != redrive && a.Name != discard:
		return "group", s.groupID.query()
	case len(list) > 0:
		return "letters", list
	}
	return "dead-letters", s.groupID.query()
}

func (s selection) returnURL(a action) string {
	name, q := s.returnPage(a)
	return name + "?" + q.Encode()
}
