package dashboard

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/reasons"
)

// This file groups failures by cause. "order 1041 has no address" and thousands of similar errors become one entry,
// "order … has no address", whose buttons apply to them all. Package reasons decides which errors are alike.

// A failure is a dead letter, or an event that is waiting for a retry.
type failure struct {
	groupID
	position
	ID, Type, Key string
	Attempts      int
	Error         string
	IsRetry       bool      // false for a dead letter
	At            time.Time // when the group gave up, or when it will retry
}

// Headline returns the error on one line, without its stack trace.
func (f *failure) Headline() string { return reasons.Headline(f.Error) }

// Message returns the error with its line breaks, but without its stack trace.
func (f *failure) Message() string {
	message, _ := reasons.SplitStack(f.Error)
	return message
}

// Stack returns the stack trace if the handler panicked, or else "".
func (f *failure) Stack() string {
	_, stack := reasons.SplitStack(f.Error)
	return strings.ReplaceAll(stack, "\t", "  ")
}

// A reason collects a group's failures that probably have the same cause.
type reason struct {
	groupID
	Text     string // the error, with … for the parts that vary
	Types    []string
	Failures []failure // newest first
}

const maxTypes = 5

func (r *reason) First() time.Time { return r.Failures[len(r.Failures)-1].At }

func (r *reason) Last() time.Time { return r.Failures[0].At }

// groupReasons groups failures by reason, most frequent first.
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

func limitReasons(reasons []*reason) (shown []*reason, more int64) {
	const most = 12
	shown = reasons[:min(len(reasons), most)]
	return shown, int64(len(reasons) - len(shown))
}

type reasonView struct {
	*reason
	IsOpen  bool
	Bars    *bars // when the group gave up; nil for retries
	Shown   []shownFailure
	Actions []offer
	ListURL string // lists all the failures; "" for retries
}

type shownFailure struct {
	*failure
	URL        string
	Differs    string // the parts of this error that the reason replaces with …
	IsSelected bool
}

func (r *reasonView) Count() int64 { return int64(len(r.Failures)) }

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

// selectFailure returns the details of the event that the URL names in group id, and expands its reason. If that event
// is no longer among the failures, it is shown with its present state, because the user must never find another event
// under the buttons. Without an event in the URL, it selects the newest failure of the first reason, if there is one.
func (v *view) selectFailure(ctx context.Context, reasons []reasonView, id groupID) (*eventView, error) {
	at, err := parsePosition(v.Query.Get("event"))
	isNamed := err == nil
	for i := range reasons {
		r := &reasons[i]
		j := slices.IndexFunc(r.Failures, func(f failure) bool { return !isNamed || f.groupID == id && f.position == at })
		if j < 0 {
			continue
		}
		r.IsOpen = true
		if j < len(r.Shown) {
			r.Shown[j].IsSelected = true
		}
		selected := &r.Failures[j]
		return v.showEvent(ctx, selected.Stream, selected.position, selected)
	}
	if !isNamed {
		return nil, nil
	}
	return v.showEventInGroup(ctx, id, at)
}
