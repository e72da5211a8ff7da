package dashboard

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
)

// failure is an event that a group could not handle: a dead letter, or an event that waits for a retry.
type failure struct {
	groupID
	Event    rheo.Event // without its payload
	Attempts int
	Error    string
	IsRetry  bool      // the group will try again
	At       time.Time // when it gave up, or will try again
	Differs  string    // the part of the error that others with the same reason do not have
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

// variable matches what often differs between errors that have one cause: quoted text, and words with a digit.
var variable = regexp.MustCompile(`"[^"]*"|'[^']*'|[\w./:@%+-]*\d([\w./:@%+-]*\w)?`)

// anything stands for a variable part.
const anything = "…"

// variants has the different texts that stand at each variable place of similar errors.
type variants map[variablePlace]map[string]bool

type variablePlace struct {
	groupID
	pattern string // the error without its variable parts
	index   int
}

// visit calls f with the place and the text of each variable part of an error, and puts what f returns there.
func (failure *failure) visit(f func(at variablePlace, part string) string) string {
	text := formatLine(failure.Error)
	at := variablePlace{groupID: failure.groupID, pattern: variable.ReplaceAllLiteralString(text, anything)}
	return variable.ReplaceAllStringFunc(text, func(part string) string {
		at.index++
		return f(at, part)
	})
}

// groupReasons sorts failures by their reasons, the most frequent reason first. Two errors have the same reason if they differ only in
// variable parts, and if there are more than a few of those: "status 404" and "status 503" are two reasons, but "order 1041", "order 1042"
// and so on are one.
func groupReasons(failures []failure) []*reason {
	const few = 3
	seen := make(variants)
	for i := range failures {
		failures[i].visit(func(at variablePlace, part string) string {
			if seen[at] == nil {
				seen[at] = make(map[string]bool)
			}
			seen[at][part] = true
			return part
		})
	}
	type reasonID struct {
		groupID
		text string
	}
	byID := make(map[reasonID]*reason)
	var reasons []*reason
	for _, f := range failures {
		var differs []string
		text := f.visit(func(at variablePlace, part string) string {
			if len(seen[at]) <= few {
				return part
			}
			differs = append(differs, strings.Trim(part, `"'`))
			return anything
		})
		f.Differs = strings.Join(differs, " · ")
		r := byID[reasonID{f.groupID, text}]
		if r == nil {
			r = &reason{groupID: f.groupID, Text: text}
			byID[reasonID{f.groupID, text}] = r
			reasons = append(reasons, r)
		}
		r.Failures = append(r.Failures, f)
		if len(r.Types) < maxTypes && !slices.Contains(r.Types, f.Event.Type) {
			r.Types = append(r.Types, f.Event.Type)
		}
	}
	for _, r := range reasons {
		slices.SortStableFunc(r.Failures, func(a, b failure) int { return b.At.Compare(a.At) })
	}
	slices.SortStableFunc(reasons, func(a, b *reason) int {
		return cmp.Or(cmp.Compare(len(b.Failures), len(a.Failures)), cmp.Compare(a.Text, b.Text))
	})
	return reasons
}

// limitReasons returns the reasons that fit on a page, and how many do not.
func limitReasons(reasons []*reason) (shown []*reason, more int64) {
	const most = 12
	shown = reasons[:min(len(reasons), most)]
	return shown, int64(len(reasons) - len(shown))
}

// hasReason reports whether the error is the text of a reason, in which … stands for anything.
func hasReason(message, text string) bool {
	message = formatLine(message)
	parts := strings.Split(text, anything)
	last := parts[len(parts)-1]
	for i, part := range parts[:len(parts)-1] {
		before, after, found := strings.Cut(message, part)
		if !found || i == 0 && before != "" {
			return false
		}
		message = after
	}
	return strings.HasSuffix(message, last) && (len(parts) > 1 || message == last)
}

// reasonView shows a reason with what the person can do about it.
type reasonView struct {
	*reason
	IsOpen  bool
	Bars    *bars // when the group gave up; nil if it still tries
	Shown   []shownFailure
	Actions []offer
}

// shownFailure is a failure with a link to its details.
type shownFailure struct {
	*failure
	URL        string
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
		shown.Shown = append(shown.Shown, shownFailure{failure: f, URL: url(f)})
	}
	return shown
}

// selectFailure opens the reason of the event that the URL names, and returns the details of the event. If there is no such event in this
// group, it takes the last failure of the first reason.
func (v *view) selectFailure(ctx context.Context, reasons []reasonView, id groupID) (*eventView, error) {
	selected, open := &reasons[0].Failures[0], &reasons[0]
	at, _ := parsePlace(v.Query.Get("event"))
	for i := range reasons {
		r := &reasons[i]
		for j := range r.Failures {
			if r.groupID == id && placeOf(&r.Failures[j].Event) == at {
				selected, open = &r.Failures[j], r
			}
		}
	}
	open.IsOpen = true
	for i := range open.Shown {
		open.Shown[i].IsSelected = open.Shown[i].failure == selected
	}
	return v.showEvent(ctx, selected.Stream, placeOf(&selected.Event), selected)
}
