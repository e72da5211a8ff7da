package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/store"
)

// This file implements the actions on a single key.

const (
	pauseKey  = "pause-key"
	resumeKey = "resume-key"
	retryKey  = "retry-key"
	giveUpKey = "give-up-key"
)

// keyAction holds the extra fields of an [action] on one key.
type keyAction struct {
	button  string // the label in the key's table row
	command string // the equivalent rheo subcommand, which takes --key
}

var keyActions = map[string]keyAction{
	pauseKey:  {"Pause…", "group pause"},
	resumeKey: {"Resume…", "group resume"},
	retryKey:  {"Retry now…", retryNow},
	giveUpKey: {"Give up…", giveUp},
}

var (
	pauseKeyAction = action{
		Name: pauseKey, Verb: "Pause", Past: "paused",
		Explain: "Events with this key will wait in all processes of %s, without using up attempts. Keys are matched literally, so * is not a wildcard.",
	}
	resumeKeyAction = action{
		Name: resumeKey, Verb: "Resume", Past: "resumed",
		Explain: "This ends the key's pause, and any throttle that a handler has requested. The rate limits of %s still apply.",
	}
	retryKeyAction = action{
		Name: retryKey, Verb: "Retry", When: " now", Past: "will be retried immediately", Thing: "event", Delivers: true, Missed: missedRetry,
		concerns: (*Dashboard).listDelayedOfKey, run: retryEvents,
		Explain: "This skips any backoff, circuit breaker or throttle for this key's events in %s. Their attempt counts are not reset.",
	}
	giveUpKeyAction = action{
		Name: giveUpKey, Verb: "Give up on", Past: "given up", Thing: "event", IsFinal: true,
		concerns: (*Dashboard).listWaitingOfKey, run: giveUpEvents,
		Missed: "Such an event has begun an attempt since the count. If it fails, you can give up on it while it is waiting.",
		Explain: "They become dead letters of %s until you redrive them. " +
			"Events that are in flight, or that the group has not reached yet, are still delivered. " +
			"If the group is ordered, the key's future events continue without them. Other groups are not affected.",
	}
)

// offerForKey returns the buttons for a key's row. They have no command, so read-only users see nothing.
func (v *view) offerForKey(id groupID, key string, names ...string) []offer {
	offers := make([]offer, len(names))
	for i, name := range names {
		q := id.query()
		q.Set("action", name)
		q.Set("key", key)
		offers[i] = offer{Label: keyActions[name].button, URL: "confirm?" + q.Encode(), CanClick: v.User != ""}
	}
	return offers
}

// offerPauseOfKey returns a button that asks which key to pause.
func (v *view) offerPauseOfKey(id groupID) offer {
	o := v.offerForKey(id, "", pauseKey)[0]
	o.Label = "Pause a key…"
	return o
}

// findKeyLimit returns the key's pause, or else its throttle, or else the zero value.
func findKeyLimit(ctx context.Context, group *rheo.Group, key string) (rheo.Limit, error) {
	limits, err := group.Limits(ctx, store.MaxBatch)
	for _, limit := range limits {
		if limit.Key == key && key != "" && limit.Kind != rheo.LimitRate {
			return limit, nil
		}
	}
	return rheo.Limit{}, err
}

func (v *view) keyCommand(a action, g *rheo.GroupInfo, key string) string {
	return v.Command(keyActions[a.Name].command, []string{g.Stream, g.Name}, "--key", key)
}

// confirmKeyPause returns the confirmation for pausing or resuming a key. For a pause without a key, the page asks for one.
func (v *view) confirmKeyPause(ctx context.Context, a action, g *rheo.GroupInfo) (*confirmPage, error) {
	id := groupID{g.Stream, g.Name}
	key := v.Query.Get("key")
	if key == "" && a.Name != pauseKey {
		return nil, fmt.Errorf("%w: no key is selected", rheo.ErrInvalid)
	}
	current, err := findKeyLimit(ctx, v.group(id), key)
	q := id.query()
	title := a.Verb + " a key of " + id.Group + "?"
	if key != "" {
		q.Set("key", key)
		title = fmt.Sprintf("%s the key %s?", a.Verb, wording.QuoteKey(key))
	}
	page := &confirmPage{
		Title: title, Text: fmt.Sprintf(a.Explain, id.Group) + describeCurrentPause(current.Reason), Button: a.Verb + " the key",
		URL: a.Name + "?" + q.Encode(), Fields: newFields(g, nil), IsPause: a.Name == pauseKey, AsksForKey: key == "",
		Back: selection{groupID: id}.returnURL(a), Command: v.keyCommand(a, g, cmp.Or(key, "KEY")),
	}
	page.Fields.Set(stateField, identifyPause(current.Reason, current.Until))
	if a.Name == pauseKey && g.Config.Ordering == rheo.OrderingPartition {
		page.Text += " The group is ordered by partition, so the key's next event also stops all other keys in its partition."
	}
	return page, err
}

// typedKey is the form for pausing a key, as the user has sent it.
type typedKey struct {
	Key, Why, For string
	ExactURL      string // the confirmation for the key with its spaces
}

// askAboutSpaces sends the form back if a typed key begins or ends with a space, which usually comes from pasting it.
func (v *view) askAboutSpaces(w http.ResponseWriter, r *http.Request) (hasAsked bool) {
	key := r.PostForm.Get("key")
	if key == strings.TrimSpace(key) {
		return false
	}
	load := func(v *view, ctx context.Context) (any, error) {
		g, err := v.findGroup(ctx, v.groupID())
		if err != nil {
			return nil, err
		}
		page, err := v.confirmKeyPause(ctx, pauseKeyAction, g)
		page.Typed = &typedKey{
			Key: strings.TrimSpace(key), Why: r.PostForm.Get("why"), For: r.PostForm.Get("for"), ExactURL: v.offerForKey(v.groupID(), key, pauseKey)[0].URL,
		}
		return page, err
	}
	v.status = http.StatusBadRequest
	v.writePage(w, r, page{name: "confirm", load: load})
	return true
}

// explainKeyAction completes the confirmation for retrying or giving up on the chosen events of a key.
func (v *view) explainKeyAction(ctx context.Context, page *confirmPage, a action, g *rheo.GroupInfo, chosen []failure) error {
	key := v.Query.Get("key")
	page.Title = fmt.Sprintf("%s %s of the key %s%s?", a.Verb, countOf(len(chosen), a.Thing), wording.QuoteKey(key), a.When)
	if a.Name == giveUpKey {
		healthy := 0
		for i := range chosen {
			if chosen[i].Attempts == 0 {
				healthy++
			}
		}
		if healthy > 0 {
			page.Text = "This includes " + countVerb(int64(healthy), "event", "that has", "that have") + " never failed. " + page.Text
		}
		return nil
	}
	if len(chosen) == 0 {
		page.Title = "Retry the key " + wording.QuoteKey(key) + " now?"
		page.Button = "Retry the key now"
		page.Text = "None of its events is waiting for a retry, so this only ends any throttle of the key."
	}
	current, err := findKeyLimit(ctx, v.group(v.groupID()), key)
	if current.Kind == rheo.LimitPause {
		page.Text += formatPauses(v.readPauses(ctx, g).OfKeys(key).WithoutGroup())
	}
	if current.Kind == rheo.LimitThrottle || len(chosen) == 0 { // only this form of the command ends a throttle
		page.Command = v.keyCommand(a, g, key)
	}
	if current.Kind == rheo.LimitThrottle {
		page.Text += " The throttle ends for the key's later events too."
	}
	return err
}

// runKeyAction retries or gives up on the counted events of a key.
func (v *view) runKeyAction(ctx context.Context, a action, g *rheo.GroupInfo, s *selection, form url.Values) (outcome, error) {
	result, err := v.runOnCounted(ctx, a, g, s, form)
	if err != nil {
		return result, err
	}
	if a.Name == giveUpKey {
		result.more = v.describeLeft(ctx, s.groupID, s.Search.Key)
		return result, nil
	}
	group := v.group(s.groupID)
	wasThrottled, err := rheohook.Funcs.EndKeyThrottle(group, ctx, s.Search.Key)
	if err != nil {
		return result, err
	}
	switch {
	case wasThrottled && result.counted == 0:
		result.message = "The key's throttle has ended."
	case wasThrottled: // the store counts only the events that had a delay of their own
		result.done = result.chosen
		result.more = " The key's throttle has ended."
	case result.counted == 0:
		result.message = "Nothing was changed, because the key was not throttled."
	}
	pauses := v.readPauses(ctx, g).OfKeys(s.Search.Key)
	if !pauses.IsEmpty() && result.done > 0 {
		result.message = describeSkippedBackoff(result.done)
	}
	if result.done > 0 { // perform adds the pause of the whole group
		pauses = pauses.WithoutGroup()
	}
	result.more += formatPauses(pauses)
	return result, nil
}
