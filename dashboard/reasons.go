package dashboard

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo/dashboard/reasons"
)

// This file sorts failures by their cause, and prepares them for the pages. "order 1041 has no address" and thousands
// like it become one entry, "order … has no address", with buttons that concern all of them. Package reasons decides
// which errors are alike.

// failure is an event that a group could not handle: a dead letter, or an event that waits for a retry.
type failure struct {
	groupID
	place
	ID, Type, Key string // of the event
	Attempts      int
	Error         string
	IsRetry       bool      // the group will try again
	At            time.Time // when it gave up, or will try again
}

// Headline returns the error without its stack.
func (f *failure) Headline() string { return reasons.Headline(f.Error) }

// Message returns the error without its stack, and with its lines.
func (f *failure) Message() string {
	message, _ := reasons.SplitStack(f.Error)
	return message
}

// Stack returns where the handler has panicked, or "".
func (f *failure) Stack() string {
	_, stack := reasons.SplitStack(f.Error)
	return strings.ReplaceAll(stack, "\t", "  ")
}

// reason has the failures of a group that probably have one cause.
type reason struct {
	groupID
	Text     string // the error, with … in place of what differs
	Types    []string
	Failures []failure // the last ones first
}

// maxTypes is how many types of events a reason names.
const maxTypes = 5

// First returns the time of the first failure.
func (r *reason) First() time.Time { return r.Failures[len(r.Failures)-1].At }

// Last returns the time of the last failure.
func (r *reason) Last() time.Time { return r.Failures[0].At }

// groupReasons sorts failures by their reasons, the most frequent reason first.
func groupReasons(failures []failure) []*reason {
	errors := make([]string, len(failures))
	for i := range failures {
		errors[i] = failures[i].Error
	}
	texts := reasons.Group(slices.Values(errors))
	type reasonID struct {
		groupID
		text string
	}
	byID := make(map[reasonID]*reason)
	var all []*reason
	for _, f := range failures {
		id := reasonID{f.groupID, texts[f.Error]}
		r := byID[id]
		if r == nil {
			r = &reason{groupID: f.groupID, Text: id.text}
			byID[id] = r
			all = append(all, r)
		}
		r.Failures = append(r.Failures, f)
		if f.isRead() && len(r.Types) < maxTypes && !slices.Contains(r.Types, f.Type) {
			r.Types = append(r.Types, f.Type)
		}
	}
	for _, r := range all {
		sortLastFirst(r.Failures)
	}
	slices.SortStableFunc(all, func(a, b *reason) int {
		return cmp.Or(cmp.Compare(len(b.Failures), len(a.Failures)), cmp.Compare(a.Text, b.Text))
	})
	return all
}

func sortLastFirst(failures []failure) {
	slices.SortFunc(failures, func(a, b failure) int {
		return cmp.Or(b.At.Compare(a.At), a.Partition-b.Partition, cmp.Compare(a.Sequence, b.Sequence))
	})
}

// limitReasons returns the reasons that fit on a page, and how many do not.
func limitReasons(reasons []*reason) (shown []*reason, more int64) {
	const most = 12
	shown = reasons[:min(len(reasons), most)]
	return shown, int64(len(reasons) - len(shown))
}

// reasonView shows a reason with what the person can do about it.
type reasonView struct {
	*reason
	IsOpen  bool
	Bars    *bars // when the group gave up; nil if it still tries
	Shown   []shownFailure
	Actions []offer
	ListURL string // the page that lists them all; "" for retries
}

// shownFailure is a failure with a link to its details.
type shownFailure struct {
	*failure
	URL        string
	Differs    string // the part of the error that others with the same reason do not have
	IsSelected bool
}

// Count returns how many events have failed for this reason.
func (r *reasonView) Count() int64 { return int64(len(r.Failures)) }

// Hidden returns how many of them are not shown.
func (r *reasonView) Hidden() int64 { return int64(len(r.Failures) - len(r.Shown)) }

func newReasonView(r *reason, url func(f *failure) string) reasonView {
	const most = 8
	shown := reasonView{reason: r}
	for i := range r.Failures[:min(len(r.Failures), most)] {
		f := &r.Failures[i]
		differs, _ := reasons.Match(f.Error, r.Text)
		shown.Shown = append(shown.Shown, shownFailure{failure: f, URL: url(f), Differs: strings.Join(differs, " · ")})
	}
	return shown
}

// selectFailure opens the reason of the event that the URL names, and returns the details of the event. If there is no such event in this
// group, it takes the last failure of the first reason.
func (v *view) selectFailure(ctx context.Context, reasons []reasonView, id groupID) (*eventView, error) {
	selected := &reasons[0].Failures[0]
	open := &reasons[0]
	at, _ := parsePlace(v.Query.Get("event"))
	for i := range reasons {
		r := &reasons[i]
		for j := range r.Failures {
			if r.groupID == id && r.Failures[j].place == at {
				selected = &r.Failures[j]
				open = r
			}
		}
	}
	open.IsOpen = true
	for i := range open.Shown {
		open.Shown[i].IsSelected = open.Shown[i].failure == selected
	}
	return v.showEvent(ctx, selected.Stream, selected.place, selected)
}
