package dashboard

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// An action, such as a redrive, takes three requests:
//
//  1. A page offers a button, whose URL selects the events; see selection.go.
//  2. The button leads to a confirmation that counts the events; see confirm.go and count.go.
//  3. Confirming sends a POST request, which performs the action once and redirects back; see perform.go.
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
	// Missed says what can have happened to a counted event that the action has left out.
	Missed string
	// IsFinal is true if the action can't be undone, and Delivers if it sends events to the consumers.
	IsFinal, Delivers bool
	// concerns loads the candidates that a selection is applied to. It is nil if the action needs no list of events.
	concerns func(d *Dashboard, ctx context.Context, g *rheo.GroupInfo, s *selection) (foundLetters, error)
	run      func(ctx context.Context, g *rheo.Group, failures []failure) (int, error)
}

const (
	missedLetter = "Such a dead letter has been redriven, replayed, discarded or erased since the count."
	missedRetry  = "Such an event was no longer waiting for its next attempt, or its key had been paused or throttled."
)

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
		Name: redrive, Verb: "Redrive", Past: "will be delivered again", Thing: "event", Delivers: true, Missed: missedLetter,
		Explain:  "%s will receive them again, starting at attempt 1. If the cause is not fixed, they become dead letters once more.",
		concerns: (*Dashboard).listLetterCandidates,
		run: func(ctx context.Context, g *rheo.Group, failures []failure) (int, error) {
			return g.Redrive(ctx, asDeadLetters(failures)...)
		},
	},
	discard: {
		Name: discard, Verb: "Discard", Past: "discarded", Thing: "dead letter", IsFinal: true, Missed: missedLetter,
		Explain:  "%s will not handle these events. Other groups are not affected.",
		concerns: (*Dashboard).listLetterCandidates,
		run: func(ctx context.Context, g *rheo.Group, failures []failure) (int, error) {
			return g.Discard(ctx, asDeadLetters(failures)...)
		},
	},
	retryNow: {
		Name: retryNow, Verb: "Retry", When: " now", Past: "will be retried immediately", Thing: "event", Delivers: true, Missed: missedRetry,
		Explain: "This skips the rest of their backoff in %s. Their attempt counts are not reset. " +
			"This includes events that a circuit breaker has deferred, but not those of paused or throttled keys.",
		concerns: (*Dashboard).listRetryable, run: retryEvents,
	},
	giveUp: {
		Name: giveUp, Verb: "Give up on", Past: "given up", Thing: "event", IsFinal: true,
		Explain: "They become dead letters of %s and are not retried until you redrive them. " +
			"If the group is ordered, later events no longer wait for them. Other groups are not affected.",
		Missed:   "Such an event has begun its next attempt since the count. If it fails again, you can give up on it while it is waiting.",
		concerns: (*Dashboard).listFailed, run: giveUpEvents,
	},
	giveUpInFlight: giveUpInFlightAction,
	pauseKey:       pauseKeyAction,
	resumeKey:      resumeKeyAction,
	retryKey:       retryKeyAction,
	giveUpKey:      giveUpKeyAction,

	replay: {
		Name: replay, Verb: "Replay", Past: "will be delivered again", Thing: "event", Delivers: true,
		Missed: "Such an event has been erased or removed by retention since the count, or the group has been moved back before it.",
	},
	pause: {
		Name: pause, Verb: "Pause", Past: "paused",
		Explain: "The consumers of %s finish the events that they have already fetched, in all processes. All other events wait in the stream.",
	},
	resume: {Name: resume, Verb: "Resume", Past: "resumed", Explain: "The consumers of %s continue where they left off."},
}

func retryEvents(ctx context.Context, g *rheo.Group, failures []failure) (int, error) {
	return rheohook.Funcs.RetryNow(g, ctx, asPendingEvents(failures)...)
}

func giveUpEvents(ctx context.Context, g *rheo.Group, failures []failure) (int, error) {
	return g.GiveUp(ctx, asPendingEvents(failures)...)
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
		letters[i].Key = failures[i].Key
	}
	return letters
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
	o := offer{
		Label: a.Verb + " " + formatNumber(n) + a.When + "…", URL: "confirm?" + q.Encode(),
		Why: a.Verb + " " + countOf(n, a.Thing) + a.When, Command: v.actionCommand(name, s, chosen), CanClick: v.User != "",
	}
	if o.Command == "" && (name == retryNow || name == giveUp) {
		o.Why = "These events are too many to name in a command. To list the pending events, with the same flags as rheo " + name
		o.Command = v.Command("pending", []string{s.Stream, s.Group})
	}
	return o
}

// offerTrial returns the button that redrives one dead letter of a selection without a confirmation.
func offerTrial(g *rheo.GroupInfo, s selection, trial position) offer {
	only := s.only(trial)
	url := formatTrialURL(s, trial) + "&" + newSteadyFields(g, &only, only.Events).Encode()
	return offer{Label: "Try one first", URL: url, IsPost: true, IsMain: true, CanClick: true}
}

// offerRetryNow returns no button if none of the group's pending events would be retried.
func (v *view) offerRetryNow(g *rheo.GroupInfo, pending []pendingEvent, limits []rheo.Limit) []offer {
	if reasons.FindPauses(g, limits, time.Now()).Group != "" {
		return nil
	}
	id := groupID{g.Stream, g.Name}
	isRetryable := v.checkRetryable(g, limits)
	var chosen []failure
	for i := range pending {
		if e := &pending[i]; isRetryable(&e.PendingEvent) {
			chosen = append(chosen, newFailure(id, &e.Event, e.Attempts, e.LastError, e.Until))
		}
	}
	if len(chosen) == 0 {
		return nil
	}
	o := v.offer(retryNow, selection{groupID: id}, chosen...)
	if len(pending) >= maxFailures { // the confirmation counts further
		o.Label = "Retry all now…"
	}
	return []offer{o}
}

// Done returns the result of the action that redirected to this page, if any.
func (v *view) Done() string {
	return v.message
}
