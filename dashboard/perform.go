package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/redriveplan"
)

// This file answers the POST request of a confirmation.

const auditMessage = "somebody has changed events in the dashboard"

// outcome is what an action has done. Of the counted events, the chosen ones were still there, and done have changed.
type outcome struct {
	group                 *rheo.GroupInfo // as it was before; nil if the action was refused
	counted, chosen, done int
	letters               []failure // the chosen ones
	message               string    // replaces the usual first sentence
	more                  string    // further sentences, each of which starts with a space
	isCut                 bool      // the events couldn't all be read in time
}

// servePost performs the named action, and shows its result.
func (d *Dashboard) servePost(w http.ResponseWriter, r *http.Request, name string) {
	v := d.newView(r)
	if v.User == "" {
		http.Error(w, "you have read-only access", http.StatusForbidden)
		return
	}
	ctx, stop := newActionContext(r)
	defer stop()
	switch {
	case name == cancel:
		v.serveCancel(ctx, w, r)
	case name == runPeriodic:
		v.serveRunPeriodic(ctx, w, r)
	case jobActions[name] != nil:
		v.serveJobAction(ctx, w, r, jobActions[name])
	default:
		v.serveAction(ctx, w, r, actions[name])
	}
}

func (v *view) serveAction(ctx context.Context, w http.ResponseWriter, r *http.Request, a action) {
	s, err := parseSelection(v.Query)
	if r.ParseForm() != nil {
		err = errIncomplete
	}
	if err != nil {
		v.serveFailure(w, r, nothingChanged, err, "./")
		return
	}
	if a.Name == replay && v.recountChangedReplay(w, r) || a.Name == pauseKey && v.askAboutSpaces(w, r) {
		return
	}
	if a.Name == redrive {
		isAnswered, err := v.prepareRedrive(ctx, w, r, &s)
		if err != nil {
			v.serveFailure(w, r, nothingChanged, err, s.returnURL(a))
		}
		if err != nil || isAnswered {
			return
		}
	}
	began := time.Now()
	result, err := v.perform(ctx, a, &s, r.Form)
	v.reads.forget()
	left := redriveplan.New(ctx, v.group(s.groupID), err)
	if a.Name == redrive && result.done > 0 {
		result.more += v.describePausedKeys(ctx, result.group, left.DropLeft(asDeadLetters(result.letters)))
	}
	if err == nil || left != nil || result.done > 0 || errors.Is(err, rheo.ErrAmbiguous) {
		v.logAction(ctx, a, &s, r.Form, result.done)
	}
	back := s.returnURL(a)
	if a.Name == pauseKey && errors.Is(err, errOtherPause) { // to a confirmation that shows it
		back = v.offerForKey(s.groupID, r.Form.Get("key"), pauseKey)[0].URL
	}
	switch {
	case left != nil:
		v.serveOvertaken(w, r, &s, &result, left)
	case errors.Is(err, rheo.ErrNotFound):
		v.serveFailure(w, r, a.describePart(&result), fmt.Errorf("%w: the group %q or its stream has been deleted", rheo.ErrNotFound, s.Group), "./")
	case err != nil:
		v.serveFailure(w, r, a.describePart(&result), err, back)
	case result.done < result.counted:
		texts := []string{a.describeMissed(result.counted-result.done, result.isCut) + result.more}
		v.serveReport(w, r, http.StatusConflict, &reportPage{Title: a.describePart(&result), Texts: texts, Back: back})
	default:
		next, q := s.returnPage(a)
		if a.Name == redrive && len(s.Events) == 1 {
			next = "try"
			q = s.query()
			q.Set(redrivenField, began.UTC().Format(time.RFC3339Nano))
			if r.Form.Get(outOfOrderField) == "yes" {
				q.Set(outOfOrderField, "yes")
			}
		}
		message := cmp.Or(result.message, countOf(result.done, a.Thing)+" "+a.Past+".") + result.more
		v.serveSuccess(w, r, ticket(r.Form.Get(ticketField)), message, next, q)
	}
}

func (v *view) logAction(ctx context.Context, a action, s *selection, form url.Values, events int) {
	v.options.Logger.LogAttrs(ctx, slog.LevelInfo, auditMessage, slog.String("user", v.User),
		slog.String("action", a.Name), slog.String("stream", s.Stream), slog.String("group", s.Group), slog.Int("events", events),
		slog.String("reason", s.Reason), slog.String("key", form.Get("key")), slog.String("search", formatCommand(s.Search.flags()...)),
		slog.Bool("out_of_order", form.Get(outOfOrderField) == "yes"), slog.Bool("whole_queue", s.IsQueue))
}

func (v *view) perform(ctx context.Context, a action, s *selection, form url.Values) (result outcome, err error) {
	if err := v.tickets.redeem(ctx, ticket(form.Get(ticketField))); err != nil {
		return result, err
	}
	g, err := v.group(s.groupID).Info(ctx)
	if err != nil {
		return result, err
	}
	if form.Get(groupField) != identifyGroup(&g) {
		return result, fmt.Errorf("%w: the group has been deleted and created again since you were asked to confirm", rheo.ErrConflict)
	}
	v.reads.forget() // the action must not rely on what a page has read
	switch a.Name {
	case replay:
		result, err = v.runReplay(ctx, &g, form)
	case pause, resume, pauseKey, resumeKey:
		if s.IsQueue && (a.Name == pause || a.Name == resume) {
			result, err = v.runQueuePause(ctx, a, s.groupID, form)
		} else {
			result, err = v.runPause(ctx, a, &g, form)
		}
	case retryKey, giveUpKey:
		result, err = v.runKeyAction(ctx, a, &g, s, form)
	default:
		result, err = v.runOnCounted(ctx, a, &g, s, form)
	}
	result.group = &g
	if result.done > 0 {
		note := v.describePause(ctx, a, &g)
		result.more += note
		if a.Name == retryNow && note != "" {
			result.message = describeSkippedBackoff(result.done)
		}
	}
	return result, err
}

// runOnCounted applies the action to the events that were counted and still match the selection.
func (v *view) runOnCounted(ctx context.Context, a action, g *rheo.GroupInfo, s *selection, form url.Values) (result outcome, err error) {
	isCounted, err := decodePositions(form.Get(countedField))
	if err != nil {
		return result, err
	}
	if len(s.Events) > 0 { // "Try one first" sends the form of the whole selection
		maps.DeleteFunc(isCounted, func(at position, _ bool) bool { return !slices.Contains(s.Events, at) })
	}
	if len(isCounted) == 0 && a.Name != retryKey { // which also ends a throttle
		return result, errIncomplete
	}
	found, err := v.choose(ctx, a, g, s)
	if err != nil {
		return result, err
	}
	chosen := slices.DeleteFunc(found.failures, func(f failure) bool { return !isCounted[f.position] })
	if form.Get(outOfOrderField) == "yes" {
		ctx = rheo.AllowOutOfOrder(ctx)
	}
	done, err := a.run(ctx, v.group(s.groupID), chosen)
	return outcome{counted: len(isCounted), chosen: len(chosen), letters: chosen, done: done, isCut: found.isCut}, err
}

// describePart returns the title of a page about an action that has done less than it should.
func (a action) describePart(result *outcome) string {
	if result.done == 0 {
		return nothingChanged
	}
	return formatNumber(result.done) + " of " + countOf(result.counted, a.Thing) + " " + a.Past
}

func (a action) describeMissed(missed int, isCut bool) string {
	text := countVerb(int64(missed), a.Thing, "was", "were") + " left out. " + a.Missed
	if isCut {
		text += " There were also too many to read them all, so count again."
	}
	return text
}

// describePause returns a sentence that starts with a space, if a pause or a throttle of the whole group holds back what the
// action delivers.
func (v *view) describePause(ctx context.Context, a action, g *rheo.GroupInfo) string {
	if !a.Delivers {
		return ""
	}
	return formatPauses(v.readPauses(ctx, g).OfGroup())
}

// describePausedKeys is like describePause for the keys of dead letters.
func (v *view) describePausedKeys(ctx context.Context, g *rheo.GroupInfo, letters []rheo.DeadLetter) string {
	return formatPauses(v.readPauses(ctx, g).DelayingLetters(letters).WithoutGroup())
}
