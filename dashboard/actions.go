package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/redriveplan"
	"github.com/rheo-go/rheo/jobs"
)

// An action, such as a redrive, takes three requests:
//
//  1. A page offers a button, whose URL selects the events; see selection.go.
//  2. The button leads to a confirmation that says what will happen; see confirm.go.
//  3. Confirming sends a POST request, which performs the action and redirects back.
//
// Read-only users see the equivalent rheo command instead of the button.

type action struct {
	Name string // used in URLs and in the log
	Verb string // as in "Redrive 12 events"
	When string // follows the count, as in "Retry 12 events now"
	Past string // as in "12 events will be delivered again"
	// Thing is the noun for what the action applies to: "event" or "dead letter". It is empty for the whole group.
	Thing string
	// Explain is the confirmation's format string, which normally takes the group's name.
	Explain string
	// IsFinal is true if the action can't be undone.
	IsFinal bool
	// concerns loads the candidates that a selection is applied to. It is nil if the action needs no list of events.
	concerns func(d *Dashboard, ctx context.Context, s *selection) ([]failure, error)
	run      func(g *rheo.Group, ctx context.Context, failures []failure) (int, error)
}

const (
	redrive  = "redrive"
	discard  = "discard"
	retryNow = "retry-now"
	giveUp   = "give-up"
	replay   = "replay"
	pause    = "pause"
	resume   = "resume"
	cancel   = "cancel"
)

var actions = map[string]action{
	redrive: {
		Name: redrive, Verb: "Redrive", Past: "will be delivered again", Thing: "event",
		Explain:  "%s will receive them again, starting at attempt 1. If the cause is not fixed, they become dead letters once more.",
		concerns: (*Dashboard).searchedLetters,
		run: func(g *rheo.Group, ctx context.Context, failures []failure) (int, error) {
			return g.Redrive(ctx, asDeadLetters(failures)...)
		},
	},
	discard: {
		Name: discard, Verb: "Discard", Past: "discarded", Thing: "dead letter", IsFinal: true,
		Explain:  "%s will not handle these events. Other groups are not affected.",
		concerns: (*Dashboard).searchedLetters,
		run: func(g *rheo.Group, ctx context.Context, failures []failure) (int, error) {
			return g.Discard(ctx, asDeadLetters(failures)...)
		},
	},
	retryNow: {
		Name: retryNow, Verb: "Retry", When: " now", Past: "will be retried immediately", Thing: "event",
		Explain: "%s will retry them immediately instead of waiting for their backoff. Their attempt counts are not reset. " +
			"This includes events that a circuit breaker has deferred.",
		run: func(g *rheo.Group, ctx context.Context, _ []failure) (int, error) {
			n, err := g.RetryNow(ctx)
			return int(n), err
		},
	},
	giveUp: {
		Name: giveUp, Verb: "Give up on", Past: "given up", Thing: "event", IsFinal: true,
		Explain: "They become dead letters of %s and are not retried until you redrive them. " +
			"If the group is ordered, later events continue without them. Other groups are not affected.",
		concerns: (*Dashboard).retries,
		run: func(g *rheo.Group, ctx context.Context, failures []failure) (int, error) {
			return g.GiveUp(ctx, asPendingEvents(failures)...)
		},
	},
	giveUpInFlight: giveUpInFlightAction,
	pauseKey:       pauseKeyAction,
	resumeKey:      resumeKeyAction,
	retryKey:       retryKeyAction,
	giveUpKey:      giveUpKeyAction,

	replay: {Name: replay, Verb: "Replay", Past: "will be delivered again", Thing: "event"},
	pause: {
		Name: pause, Verb: "Pause", Past: "paused",
		Explain: "The consumers of %s finish the events that they have already fetched, in all processes. All other events wait in the stream.",
	},
	cancel: {Name: cancel, Past: "cancelled", Thing: "scheduled event", Explain: "The event %s will never be appended, and no group will get it."},
	resume: {Name: resume, Verb: "Resume", Past: "resumed", Explain: "The consumers of %s continue where they left off."},
}

func asPendingEvents(failures []failure) []rheo.PendingEvent {
	events := make([]rheo.PendingEvent, len(failures))
	for i := range failures {
		events[i].Event = failures[i].event()
	}
	return events
}

func asDeadLetters(failures []failure) []rheo.DeadLetter {
	letters := make([]rheo.DeadLetter, len(failures))
	for i := range failures {
		letters[i].Event = failures[i].event()
	}
	return letters
}

func (d *Dashboard) searchedLetters(ctx context.Context, s *selection) ([]failure, error) {
	const fewEvents = 20
	if len(s.Events) > 0 && len(s.Events) <= fewEvents && s.Search.IsEmpty() {
		return d.findLettersAt(ctx, s.groupID, s.Events)
	}
	found, err := d.deadLetters(ctx, s.groupID, &s.Search)
	return found.failures, err
}

// findLettersAt reads only the dead letters at the given positions, ignoring duplicates.
func (d *Dashboard) findLettersAt(ctx context.Context, id groupID, positions []position) (found []failure, err error) {
	for i, at := range positions {
		if slices.Contains(positions[:i], at) {
			continue
		}
		for letter, err := range d.group(id).DeadLetters(ctx, at.filter()) {
			if err != nil {
				return nil, err
			}
			found = append(found, newFailure(id, &letter.Event, letter.Attempts, letter.Reason, letter.FailedAt))
		}
	}
	return found, nil
}

func (d *Dashboard) retries(ctx context.Context, s *selection) ([]failure, error) {
	g, err := d.group(s.groupID).Info(ctx)
	if err != nil {
		return nil, err
	}
	pending, err := d.pendingEvents(ctx, &g)
	return retriesOf(s.groupID, pending), err
}

// String formats the position for a URL.
func (p position) String() string { return fmt.Sprintf("%d-%d", p.Partition, p.Sequence) }

func positionOf(e *rheo.Event) position { return position{e.Partition, e.Sequence} }

func parsePosition(text string) (p position, err error) {
	partition, sequence, _ := strings.Cut(text, "-")
	if p.Partition, err = strconv.Atoi(partition); err != nil {
		return position{}, err
	}
	p.Sequence, err = strconv.ParseInt(sequence, 10, 64)
	return p, err
}

// An offer is an action as shown on a page: a button, or a command to copy for read-only users.
type offer struct {
	Label, URL   string
	Why, Command string
	IsMain       bool
	IsPost       bool // the button acts without confirmation
	IsPage       bool // the button leads to a page that is too large for a dialog
	CanClick     bool // the user may use the button
}

// offer returns a button that leads to the confirmation of an action on the chosen failures.
func (v *view) offer(name string, s selection, chosen ...failure) offer {
	a := actions[name]
	n := len(chosen)
	q := s.query()
	q.Set("action", name)
	return offer{
		Label: a.Verb + " " + formatNumber(n) + a.When + "…", URL: "confirm?" + q.Encode(),
		Why: a.Verb + " " + countOf(n, a.Thing) + a.When, Command: v.actionCommand(name, s, chosen), CanClick: v.User != "",
	}
}

const auditMessage = "somebody has changed events in the dashboard"

// serveAction performs an action, and redirects to a page that shows the result.
func (d *Dashboard) serveAction(w http.ResponseWriter, r *http.Request, a action) {
	v := d.newView(r)
	if v.User == "" {
		http.Error(w, "you have read-only access", http.StatusForbidden)
		return
	}
	s, err := parseSelection(v.Query)
	if r.ParseForm() != nil {
		err = fmt.Errorf("%w: the form is malformed", rheo.ErrInvalid)
	}
	n := 0
	if err == nil {
		n, err = v.runAction(r.Context(), a, s, r.PostForm)
	}
	d.reads.forget()
	left := redriveplan.New(r.Context(), d.group(s.groupID), err)
	if err != nil && left == nil {
		http.Error(w, err.Error(), statusOf(err))
		return
	}
	d.options.Logger.LogAttrs(r.Context(), slog.LevelInfo, auditMessage, slog.String("user", v.User),
		slog.String("action", a.Name), slog.String("stream", s.Stream), slog.String("group", s.Group), slog.Int("events", n),
		slog.String("reason", s.Reason), slog.String("key", r.Form.Get("key")),
		slog.String("name", v.Query.Get("name")), slog.String("search", formatCommand(s.Search.flags()...)),
		slog.Bool("out_of_order", r.PostForm.Get(outOfOrderField) == "yes"))
	if left != nil {
		v.serveOvertaken(w, r, s, n, left)
		return
	}
	next, q := s.returnPage(a)
	if a.Name == redrive && len(s.Events) == 1 {
		next = "try"
		q = s.query()
	}
	if a.Name == giveUpKey {
		q.Set("left", v.countLeft(r.Context(), s.groupID, cmp.Or(v.Query.Get("key"), r.PostForm.Get("key"))))
	}
	if a.Name == cancel && n > 0 && v.findJobStatus(r.Context(), s.Stream) == jobs.Cancelled {
		q.Set("job", "cancelled")
	}
	q.Set("did", a.Name)
	q.Set("events", strconv.Itoa(n))
	// http.Redirect would make the URL absolute, but we don't know where the dashboard is mounted.
	w.Header().Set("Location", next+"?"+q.Encode())
	w.WriteHeader(http.StatusSeeOther)
}

func (v *view) runAction(ctx context.Context, a action, s selection, form url.Values) (int, error) {
	switch a.Name {
	case replay:
		return v.runReplay(ctx, s.groupID)
	case cancel:
		return v.runCancel(ctx, &s)
	case pause, resume:
		return v.runPause(ctx, a, s.groupID, form)
	case pauseKey, resumeKey, retryKey, giveUpKey:
		n, err := v.runKeyAction(ctx, a, s.groupID, form)
		return int(n), err
	}
	if a.concerns == nil {
		return a.run(v.group(s.groupID), ctx, nil)
	}
	chosen, err := v.choose(ctx, a, &s)
	if err != nil {
		return 0, err
	}
	if form.Get(outOfOrderField) == "yes" {
		ctx = rheo.AllowOutOfOrder(ctx)
	}
	done, err := a.run(v.group(s.groupID), ctx, chosen)
	if err != nil {
		return done, fmt.Errorf("stopped after %s: %w", countOf(done, a.Thing), err)
	}
	return done, nil
}

// Done describes the result of the action that redirected to this page, if any.
func (v *view) Done() string {
	if v.message != "" {
		return v.message
	}
	if a, ok := jobActions[v.Query.Get("did")]; ok {
		return v.describeJobAction(a)
	}
	a, ok := actions[v.Query.Get("did")]
	n, err := strconv.Atoi(v.Query.Get("events"))
	if !ok || err != nil {
		return ""
	}
	if a.Name == cancel && n == 0 {
		return "Nothing was cancelled. The event has already been appended or cancelled."
	}
	if a.Name == cancel && v.Query.Get("job") == "cancelled" {
		return "The scheduled event and its job were cancelled."
	}
	if a.Name == pauseKey || a.Name == resumeKey {
		return "You have " + a.Past + " the key."
	}
	if a.Thing == "" {
		return "You have " + a.Past + " the group."
	}
	return countOf(n, a.Thing) + " " + a.Past + "." + v.describeLeft()
}
