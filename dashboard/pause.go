package dashboard

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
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
	return offer{
		Label: a.Verb + "…", URL: "confirm?" + q.Encode(), Why: a.Verb + " the group", Command: v.Command("group "+a.Name, []string{id.Stream, id.Group}),
		IsMain: a.Name == resume, CanClick: v.User != "",
	}
}

func (v *view) confirmPause(ctx context.Context, a action, id groupID) (*confirmPage, error) {
	g, err := v.findGroup(ctx, id)
	if err != nil {
		return nil, err
	}
	return &confirmPage{
		Title: a.Verb + " " + id.Group + "?", Text: countVerb(g.Unfinished, "event", "is", "are") + " unfinished. " + fmt.Sprintf(a.Explain, id.Group),
		Button: a.Verb, URL: a.Name + "?" + id.query().Encode(), IsPause: a.Name == pause,
		Command: v.Command("group "+a.Name, []string{id.Stream, id.Group}), Back: selection{groupID: id}.returnURL(a),
	}, nil
}

// runPause pauses or resumes a group, and returns how many events are unfinished.
func (v *view) runPause(ctx context.Context, a action, id groupID, form url.Values) (int, error) {
	g, err := v.findGroup(ctx, id)
	if err != nil {
		return 0, err
	}
	if a.Name == resume {
		return int(g.Unfinished), v.group(id).Resume(ctx)
	}
	reason, until, err := v.parsePause(form)
	if err != nil {
		return 0, err
	}
	return int(g.Unfinished), v.group(id).Pause(ctx, reason, until)
}

func (v *view) parsePause(form url.Values) (reason string, until time.Time, err error) {
	if text := form.Get("for"); text != "" {
		length, err := times.ParseDuration(text)
		if err != nil || length <= 0 {
			return "", until, fmt.Errorf("%w: cannot pause for %q; write a duration such as 1h", rheo.ErrInvalid, text)
		}
		until = time.Now().Add(length)
	}
	reason = "paused by " + v.User
	if why := strings.TrimSpace(form.Get("why")); why != "" {
		reason = why + " (" + v.User + ")"
	}
	return formatLine(reason), until, nil
}
