package dashboard

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
	"github.com/rheo-go/rheo/internal/times"
)

func (v *view) offerPause(g *rheo.GroupInfo) offer {
	id := groupID{g.Stream, g.Name}
	if g.Paused != "" {
		return v.offerPauseAction(actions[resume], id)
	}
	return v.offerPauseAction(actions[pause], id)
}

func (v *view) offerPauseAction(a action, id groupID) offer {
	q := id.query()
	q.Set("action", a.Name)
	o := offer{
		Label: a.Verb + "…", URL: "confirm?" + q.Encode(), Why: a.Verb + " the group", Command: v.Command("group "+a.Name, []string{id.Stream, id.Group}),
		IsMain: a.Name == resume, CanClick: v.User != "",
	}
	if v.Progress.findPriority(id) != "" {
		o.Why = a.Verb + " this priority"
		o.Label = o.Why + "…"
	}
	return o
}

func (v *view) confirmPause(a action, g *rheo.GroupInfo) *confirmPage {
	id := groupID{g.Stream, g.Name}
	fields := newFields(g, nil)
	fields.Set(stateField, identifyPause(g.Paused, g.PausedUntil))
	page := &confirmPage{
		Title: a.Verb + " " + id.Group + "?", Button: a.Verb, URL: a.Name + "?" + id.query().Encode(), Fields: fields, IsPause: a.Name == pause,
		Text:    countVerb(g.Unfinished, "event", "is", "are") + " unfinished. " + fmt.Sprintf(a.Explain, id.Group) + describeCurrentPause(g.Paused),
		Command: v.Command("group "+a.Name, []string{id.Stream, id.Group}), Back: selection{groupID: id}.returnURL(a),
	}
	if priority := v.Progress.findPriority(id); priority != "" {
		page.Title = a.Verb + " only the " + string(priority) + " priority?"
		page.Text += " The other priorities are not affected. To " + a.Name + " them all, use the queue's page."
	}
	return page
}

// describeCurrentPause returns a sentence that starts with a space, or "" if there is no pause.
func describeCurrentPause(reason string) string {
	if reason == "" {
		return ""
	}
	return fmt.Sprintf(" The current pause, %.200q, ends with this.", reason)
}

// identifyPause lets a form notice that somebody else has paused or resumed in the meantime.
func identifyPause(reason string, until time.Time) string {
	if reason == "" { // a throttle has only an end
		return ""
	}
	return fingerprint(fmt.Sprint(reason, " ", until.UnixMicro()))
}

// runPause pauses or resumes a group or a key.
func (v *view) runPause(ctx context.Context, a action, g *rheo.GroupInfo, form url.Values) (result outcome, err error) {
	group := v.group(groupID{g.Stream, g.Name})
	key := form.Get("key")
	current := rheo.Limit{Reason: g.Paused, Until: g.PausedUntil}
	result.message = "You have " + a.Past + " the group."
	if a.Name == pauseKey || a.Name == resumeKey {
		current, err = findKeyLimit(ctx, group, key)
		result.message = "You have " + a.Past + " the key."
	}
	if err != nil {
		return result, err
	}
	if form.Get(stateField) != identifyPause(current.Reason, current.Until) {
		return result, describeOtherPause(current.Reason)
	}
	if current.Reason == "" && (a.Name == resume || a.Name == resumeKey) {
		result.message = "There was no pause. Any throttle has ended."
	}
	reason, until, err := v.parsePause(form)
	if err != nil {
		return result, err
	}
	switch a.Name {
	case resume:
		result.more = formatPauses(v.readPauses(ctx, g).WithoutGroup())
		err = group.Resume(ctx)
	case pause:
		err = group.Pause(ctx, reason, until)
	case resumeKey:
		result.more = formatPauses(v.readPauses(ctx, g).OfGroup())
		return result, group.ResumeKey(ctx, key)
	case pauseKey:
		return result, group.PauseKey(ctx, key, reason, until)
	}
	if err == nil {
		result.done = int(g.Unfinished) // for the log
	}
	return result, err
}

var errOtherPause = fmt.Errorf("%w: there is a pause that the confirmation didn't show", rheo.ErrConflict)

func describeOtherPause(reason string) error {
	if reason == "" {
		return fmt.Errorf("%w: the pause that the confirmation showed has already ended", rheo.ErrConflict)
	}
	return fmt.Errorf("%w: %.200q", errOtherPause, reason)
}

func (v *view) parsePause(form url.Values) (reason string, until time.Time, err error) {
	if text := form.Get("for"); text != "" {
		length, err := times.ParseDuration(text)
		if err != nil || length <= 0 {
			return "", until, fmt.Errorf("%w: cannot pause for %q; write a duration such as 1h", rheo.ErrInvalid, text)
		}
		until = time.Now().Add(length)
	}
	reason = "no reason given (" + v.User + ")"
	if why := strings.TrimSpace(form.Get("why")); why != "" {
		reason = why + " (" + v.User + ")"
	}
	return formatLine(reason), until, nil
}

func (v *view) readPauses(ctx context.Context, g *rheo.GroupInfo) reasons.Pauses {
	return reasons.ReadPauses(ctx, v.group(groupID{g.Stream, g.Name}), g)
}

// formatPauses returns sentences that start with a space, for appending, or "" if there are no pauses.
func formatPauses(p reasons.Pauses) string {
	if p.IsEmpty() {
		return ""
	}
	return " " + formatLine(p.String())
}

// describeSkippedBackoff is the result of a retry that a pause holds back.
func describeSkippedBackoff(events int) string {
	return "The backoff of " + countOf(events, "event") + " was skipped."
}
