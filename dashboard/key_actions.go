package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"net/url"

	"github.com/rheo-go/rheo"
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
		Name: retryKey, Verb: "Retry", When: " now", Past: "will be retried immediately", Thing: "event",
		Explain: "%s will retry this key's events immediately, skipping any backoff, circuit breaker or throttle. Their attempt counts are not reset.",
	}
	giveUpKeyAction = action{
		Name: giveUpKey, Verb: "Give up on", Past: "given up", Thing: "event", IsFinal: true,
		Explain: "All waiting events with this key become dead letters of %s until you redrive them, including those that have never failed. " +
			"Events that the group has not reached yet are still delivered. " +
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

// confirmKeyAction returns the confirmation for an action on one key. For a pause without a key, the page asks for one.
func (v *view) confirmKeyAction(a action, id groupID) (*confirmPage, error) {
	key := v.Query.Get("key")
	if key == "" && a.Name != pauseKey {
		return nil, fmt.Errorf("%w: no key is selected", rheo.ErrInvalid)
	}
	q := id.query()
	title := a.Verb + " a key of " + id.Group + "?"
	if key != "" {
		q.Set("key", key)
		title = fmt.Sprintf("%s the key %.60q%s?", a.Verb, key, a.When)
	}
	return &confirmPage{
		Title: title, Text: fmt.Sprintf(a.Explain, id.Group), Button: a.Verb + " the key" + a.When, URL: a.Name + "?" + q.Encode(),
		IsFinal: a.IsFinal, IsPause: a.Name == pauseKey, AsksForKey: key == "", Back: selection{groupID: id}.returnURL(a),
		Command: v.Command(keyActions[a.Name].command, []string{id.Stream, id.Group}, "--key", cmp.Or(key, "KEY")),
	}, nil
}

// runKeyAction returns how many events the action changed.
func (v *view) runKeyAction(ctx context.Context, a action, id groupID, form url.Values) (int64, error) {
	group := v.group(id)
	key := cmp.Or(v.Query.Get("key"), form.Get("key"))
	switch a.Name {
	case resumeKey:
		return 0, group.ResumeKey(ctx, key)
	case retryKey:
		return group.RetryKeyNow(ctx, key)
	case giveUpKey:
		return group.GiveUpKey(ctx, key)
	}
	reason, until, err := v.parsePause(form)
	if err != nil {
		return 0, err
	}
	return 0, group.PauseKey(ctx, key, reason, until)
}
