package dashboard

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
)

// A hanging handler produces no error, so it would not appear among the failures. This file lists the events that have
// been in flight longest, and lets users cancel their handlers.

const giveUpInFlight = "give-up-in-flight"

var giveUpInFlightAction = action{
	Name: giveUpInFlight, Verb: "Give up on", When: " in flight", Past: "given up", Thing: "event", IsFinal: true,
	Explain: "The handler's context is cancelled within five seconds, and its transaction cannot commit. When the handler has returned, " +
		"the event becomes a dead letter of %s. This does not undo the work that the handler has done so far.",
	concerns: (*Dashboard).listUnfinished,
	run: func(g *rheo.Group, ctx context.Context, chosen []failure) (int, error) {
		return g.GiveUpInFlight(ctx, asPendingEvents(chosen)...)
	},
}

// listUnfinished returns all pending events instead of only those in flight, because the selected event may have failed
// or finished a step since the user saw it.
func (d *Dashboard) listUnfinished(ctx context.Context, s *selection) ([]failure, error) {
	if len(s.Events) == 0 {
		return nil, fmt.Errorf("%w: events in flight can only be selected one by one", rheo.ErrInvalid)
	}
	g, err := d.group(s.groupID).Info(ctx)
	if err != nil {
		return nil, err
	}
	pending, err := d.pendingEvents(ctx, &g)
	all := make([]failure, len(pending))
	for i := range pending {
		e := &pending[i]
		all[i] = newFailure(s.groupID, &e.Event, e.Attempts, e.LastError, e.Until)
	}
	return all, err
}

func (v *view) offerGiveUp(id groupID, e *rheo.Event) offer {
	o := v.offer(giveUpInFlight, selection{groupID: id}.only(positionOf(e)), failure{ID: e.ID})
	o.Label = "Give up in " + id.Group + "…"
	o.Why = "To stop the handler of " + id.Group
	return o
}

type workRow struct {
	*pendingEvent
	GiveUp offer
}

// SeenFor returns how long the dashboard has seen the event in flight.
func (r workRow) SeenFor() time.Duration { return time.Since(r.Seen) }

// listWork returns the events that have been in flight longest. A long job between two steps counts as in flight.
func (v *view) listWork(id groupID, pending []pendingEvent) []workRow {
	const most = 5
	var rows []workRow
	for i := range pending {
		if e := &pending[i]; e.Consumer != "" || e.Progress != "" && e.Until.IsZero() {
			rows = append(rows, workRow{pendingEvent: e})
		}
	}
	slices.SortStableFunc(rows, func(a, b workRow) int { return a.Seen.Compare(b.Seen) })
	rows = rows[:min(len(rows), most)]
	for i := range rows {
		rows[i].GiveUp = v.offerGiveUp(id, &rows[i].Event)
	}
	return rows
}
