package dashboard

import (
	"context"
	"fmt"
	"net/url"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/queuehealth"
)

// A queue is paused and resumed by the actions of its own group, with a selection that extends them to all priorities.

func (v *view) offerQueuePause(q *queuehealth.Queue) (offers []offer) {
	add := func(a action) {
		query := selection{groupID: groupID{q.Name, q.Group}, IsQueue: true}.query()
		query.Set("action", a.Name)
		offers = append(offers, offer{
			Label: a.Verb + "…", URL: "confirm?" + query.Encode(), Why: a.Verb + " the queue", Command: v.formatAdvised(q.Command(a.Name)),
			IsMain: a.Name == resume, CanClick: v.User != "",
		})
	}
	if len(q.ListPaused()) > 0 {
		add(actions[resume])
	}
	if q.Paused == "" {
		add(actions[pause])
	}
	return offers
}

func (v *view) confirmQueuePause(ctx context.Context, a action, g *rheo.GroupInfo, s *selection) (*confirmPage, error) {
	q, _, err := v.findQueue(ctx, s.groupID)
	if err != nil {
		return nil, err
	}
	page := v.confirmPause(a, g)
	page.Title = a.Verb + " the queue " + q.Label() + "?"
	page.URL = a.Name + "?" + s.query().Encode()
	page.Back = s.returnURL(a)
	page.Command = v.formatAdvised(q.Command(a.Name))
	page.Fields.Set(stateField, identifyQueuePauses(q))
	explanation := "Jobs of all priorities stop starting, in all processes. Running jobs finish, and programs can still insert jobs."
	if a.Name == resume {
		explanation = "Jobs of all priorities can start again."
	}
	page.Text = countVerb(q.Backlog, "job", "is", "are") + " waiting. " + explanation
	described := make(map[string]bool)
	for i := range q.Priorities {
		if reason := q.Priorities[i].Group.Paused; !described[reason] {
			page.Text += describeCurrentPause(reason)
			described[reason] = true
		}
	}
	return page, nil
}

func identifyQueuePauses(q *queuehealth.Queue) (id string) {
	for i := range q.Priorities {
		g := &q.Priorities[i].Group
		id += identifyPause(g.Paused, g.PausedUntil)
	}
	return id
}

func (v *view) runQueuePause(ctx context.Context, a action, id groupID, form url.Values) (outcome, error) {
	q, _, err := v.findQueue(ctx, id)
	if err != nil {
		return outcome{}, err
	}
	if form.Get(stateField) != identifyQueuePauses(q) {
		return outcome{}, fmt.Errorf("%w: the queue has been paused or resumed since you were asked to confirm", rheo.ErrConflict)
	}
	reason, until, err := v.parsePause(form)
	if err != nil {
		return outcome{}, err
	}
	err = queuehealth.ChangeGroups(ctx, v.group(id), func(g *rheo.Group) error {
		if a.Name == resume {
			return g.Resume(ctx)
		}
		return g.Pause(ctx, reason, until)
	})
	if err != nil {
		return outcome{}, err
	}
	return outcome{message: "You have " + a.Past + " the queue.", done: int(q.Backlog)}, nil
}
